package orchestrator

import "context"

// Meter is implemented by orchestrators that can measure the resource usage of replicas.
type Meter interface {
	// Usage takes a measurement. It is called from one goroutine, at most every few seconds.
	Usage(ctx context.Context) (Usage, error)
}

// Usage is one measurement.
type Usage struct {
	// Replicas holds the average usage of one ready replica, by workload Key. Workloads without data are
	// omitted.
	Replicas map[string]Resources
	// Own is the total usage of SlimFaas's own programs, or the zero value if unknown.
	Own Resources
}

// Resources is an amount of memory and CPU.
type Resources struct {
	Memory int64 // in bytes
	// Cores is the mean CPU usage since the previous measurement. It is negative if unknown, as in the first
	// one.
	Cores float64
	// Requested means that the figures are resource requests rather than measured usage.
	Requested bool
	// KeepsMemory means that sleeping frees no memory, because the replica is paused rather than stopped.
	KeepsMemory bool
}
