package statusview

import "github.com/slimfaas/slimfaas/shared/function"

// RestartState says whether and how a restart has ended.
type RestartState string

// The states of a restart.
const (
	RestartRunning   RestartState = "Running"
	RestartSucceeded RestartState = "Succeeded" // all new replicas are ready, or the function has gone to sleep
	RestartFailed    RestartState = "Failed"
)

// Restart is the progress of a restart. It no longer changes once the restart has ended.
type Restart struct {
	State    RestartState `json:"State"`
	Wanted   int          `json:"Wanted"` // the replica count at the end
	NewReady int          `json:"NewReady"`
	OldReady int          `json:"OldReady"`
	// Cause and Detail say why a new replica is not ready, or why the restart has failed.
	Cause  function.Cause `json:"Cause,omitempty"`
	Detail string         `json:"Detail,omitempty"`
}
