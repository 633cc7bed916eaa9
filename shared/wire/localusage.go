package wire

import "time"

// LocalPathUsage is the route on which an agent reports their resource usage: GET → LocalUsage.
const LocalPathUsage = "/v1/usage"

// LocalUsage is one measurement of the memory and CPU usage of functions and of SlimFaas itself.
type LocalUsage struct {
	// Replicas holds the average usage of one ready replica, by function. Functions without data are omitted.
	Replicas map[string]LocalResources `json:"replicas"`
	// Own is the total usage of SlimFaas's own programs. It is zero if unknown.
	Own LocalResources `json:"own"`
}

// LocalResources is an amount of memory and CPU usage.
type LocalResources struct {
	Memory      int64   `json:"memory"`                // in bytes
	Cores       float64 `json:"cores"`                 // mean since the previous measurement; negative if unknown
	KeepsMemory bool    `json:"keepsMemory,omitempty"` // a sleeping replica is suspended, and so keeps its memory
}

// LocalPathCPUTime is the route on which an agent reports the CPU time of one ready replica:
// GET ?function=NAME&instance=ID → LocalCPUTime. An agent that cannot measure it responds with 501.
const LocalPathCPUTime = "/v1/cpu-time"

// LocalCPUTime is the CPU time that a replica had used at one moment.
type LocalCPUTime struct {
	At    time.Time     `json:"at,omitzero"`
	Used  time.Duration `json:"used"`
	Error string        `json:"error,omitempty"` // why there is no reading
}
