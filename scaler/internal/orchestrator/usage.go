package orchestrator

import (
	"context"
	"time"
)

// Meter is implemented by orchestrators that can measure the resource usage of replicas.
type Meter interface {
	// Usage takes a measurement. It is called from one goroutine, at most every few seconds.
	Usage(ctx context.Context) (Usage, error)
}

// Usage is one measurement of the memory and CPU used by functions and by SlimFaas itself.
type Usage struct {
	// PerReplica holds the average usage of one ready replica, by workload Key. Workloads without data are
	// omitted.
	PerReplica map[string]Resources
	// SlimFaasTotal is the total usage of SlimFaasTotal's own programs, or the zero value if unknown.
	SlimFaasTotal Resources
}

// Resources is an amount of memory and CPU.
type Resources struct {
	MemoryBytes int64
	// Cores is the mean CPU usage since the previous measurement. It is negative if unknown, as in the first
	// measurement.
	Cores float64
	// FromResourceRequests means that the amounts are Kubernetes resource requests rather than measured usage.
	FromResourceRequests bool
	// RetainsMemoryWhileAsleep means that sleeping frees no memory, because the replica is paused rather than stopped.
	RetainsMemoryWhileAsleep bool
}

// CPUMeter is implemented by orchestrators that can measure the CPU time of a single replica.
type CPUMeter interface {
	// CPUTime reads the CPU time of the function's replica with the given Instance. It is safe for concurrent
	// use. The error wraps errors.ErrUnsupported if this system cannot measure it.
	CPUTime(ctx context.Context, function, incarnationID string) (CPUTime, error)
}

// CPUTime is the CPU time that a replica had used at one moment.
type CPUTime struct {
	At   time.Time
	Used time.Duration
}
