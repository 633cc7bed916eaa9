package drain

import "time"

// Reason is why replicas are stopped.
type Reason int

// The reasons for a drain.
const (
	Sleep          Reason = iota // the idle timeout has passed
	GroupSwitch                  // another member of its exclusive group gets a turn
	Restart                      // all replicas are replaced at once, so callers are waiting
	RollingRestart               // some replicas are replaced while the others serve
	Pause
	Override // an operator has set a lower replica count
	Autoscale
)

// Timeouts are the scaler's settings for drains. Zero means no limit.
type Timeouts struct {
	Idle   time.Duration // SCALER_IDLE_DRAIN_TIMEOUT
	Manual time.Duration // SCALER_DRAIN_TIMEOUT
}

// Limits say how long a drain waits for each kind of work. Zero means no limit.
type Limits struct {
	// Calls applies to all open calls, including event streams and TCP connections. After it the replica stops.
	Calls time.Duration
	// Upgraded applies to upgraded connections, such as WebSockets. After it the edges close them.
	Upgraded time.Duration
}

// LimitsFor returns the limits of a drain. It is the only place that decides how long work may delay a stop.
func LimitsFor(reason Reason, timeouts Timeouts) Limits {
	switch reason {
	case Autoscale: // nobody waits for the stop, so requests finish, but a WebSocket never would
		return Limits{Upgraded: timeouts.Manual}
	case RollingRestart, Pause, Override:
		return Limits{Calls: timeouts.Manual, Upgraded: timeouts.Manual}
	default:
		return Limits{Calls: timeouts.Idle, Upgraded: timeouts.Idle}
	}
}
