package function

// ReasonCode is a stable code for why a function has its replica count. Programs decide by it, and only show the text
// beside it. Later releases may add codes.
type ReasonCode string

// The codes of a function that nothing needs.
const (
	CodeAsleep        ReasonCode = "Asleep"
	CodeIdle          ReasonCode = "Idle"        // it only waits for its idle timeout
	CodeIdleTimeout   ReasonCode = "IdleTimeout" // that timeout has passed
	CodeIdleCheck     ReasonCode = "IdleCheck"   // its idle check has not passed
	CodeMinimum       ReasonCode = "Minimum"     // SlimFaas/ReplicasMin
	CodeNoScaleDown   ReasonCode = "NoScaleDown" // the orchestrator's state or configuration keeps it awake
	CodeCompleted     ReasonCode = "Completed"
	CodeStoppedByUser ReasonCode = "StoppedByUser"
)

// The codes of a function that is needed.
const (
	CodeCalls          ReasonCode = "Calls"
	CodeOpenStream     ReasonCode = "OpenStream"
	CodeOpenConnection ReasonCode = "OpenConnection"
	CodeRateLimited    ReasonCode = "RateLimited"
	CodeWakeRequested  ReasonCode = "WakeRequested"
	CodeWoken          ReasonCode = "Woken" // an earlier wake has yet to start it
	CodeSchedule       ReasonCode = "Schedule"
	CodeTrigger        ReasonCode = "Trigger"
	CodeDeployed       ReasonCode = "Deployed"
	CodeBusy           ReasonCode = "Busy"           // with work that only the orchestrator sees
	CodeNeededByOthers ReasonCode = "NeededByOthers" // by a dependent, or by its wake group
	CodeAutoscaled     ReasonCode = "Autoscaled"
)

// The codes of a function that waits.
const (
	CodeStarting       ReasonCode = "Starting"
	CodeDependencies   ReasonCode = "Dependencies"
	CodeOldReplica     ReasonCode = "OldReplica"
	CodeUnschedulable  ReasonCode = "Unschedulable"
	CodeExclusiveGroup ReasonCode = "ExclusiveGroup"
)

// The codes of a function whose replica count is not chosen automatically.
const (
	CodeOverride         ReasonCode = "Override"
	CodeSleepRequested   ReasonCode = "SleepRequested" // an override of 0, which work may delay
	CodeKeepAwake        ReasonCode = "KeepAwake"
	CodePaused           ReasonCode = "Paused"
	CodeRestarting       ReasonCode = "Restarting"
	CodeInvalid          ReasonCode = "Invalid"
	CodeScaledExternally ReasonCode = "ScaledExternally"
)

// Describe returns the text to show for a reason that has this code. It is meant to appear next to the function's
// state, which it does not repeat.
func (c ReasonCode) Describe(reason string) string {
	switch c {
	case CodeIdle:
		return idleText
	case CodeAsleep:
		return asleepText
	}
	return reason
}

// Describe shows these in place of ReasonIdle and ReasonAsleep.
const (
	idleText   = "active within its idle timeout"
	asleepText = "no recent calls"
)
