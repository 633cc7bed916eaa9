package function

// ActivityKind says what has woken a function or keeps it awake. Later releases may add kinds.
type ActivityKind string

// The kinds of activity that pass through an edge. The scaler cannot tell the first four apart, so it reports a wake
// by any of them, or by an operator's wake request, as ActivityRequest.
const (
	ActivityRequest     ActivityKind = "Request"
	ActivityWakeRequest ActivityKind = "WakeRequest" // to /wake-function, from a caller that is no operator
	ActivityConnection  ActivityKind = "Connection"  // to a TCP port
	ActivityEvent       ActivityKind = "Event"
	ActivityAsyncCall   ActivityKind = "AsyncCall" // also a scheduled call or a stream message
)

// The other kinds of activity.
const (
	ActivityOperator  ActivityKind = "Operator"
	ActivitySchedule  ActivityKind = "Schedule"
	ActivityDependent ActivityKind = "Dependent" // or another function that this one wakes with
	ActivityTrigger   ActivityKind = "Trigger"
	ActivityMinimum   ActivityKind = "Minimum"  // SlimFaas/ReplicasMin
	ActivityPlatform  ActivityKind = "Platform" // a deployment, or a start outside SlimFaas
)
