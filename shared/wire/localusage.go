package wire

// LocalPathUsage measures the resource usage of replicas: GET → LocalUsage. Agents of earlier releases
// respond with 404.
const LocalPathUsage = "/v1/usage"

// LocalUsage is one measurement.
type LocalUsage struct {
	// Replicas holds the average usage of one ready replica, by function. Functions without data are omitted.
	Replicas map[string]LocalUse `json:"replicas"`
	// Own is the total usage of SlimFaas's own programs. It is zero if unknown.
	Own LocalUse `json:"own"`
}

// LocalUse is an amount of memory and CPU usage.
type LocalUse struct {
	Memory      int64   `json:"memory"`                // in bytes
	Cores       float64 `json:"cores"`                 // mean since the previous measurement; negative if unknown
	KeepsMemory bool    `json:"keepsMemory,omitempty"` // the replica is paused, not stopped, when it sleeps
}
