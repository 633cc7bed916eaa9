package drain

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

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
	Watch   // slimfaas up --watch has seen a file change
	Removal // one slimfaas up has ended while others keep the stack running, or reloads the function
)

// String names the reason so that it can follow the word "for".
func (r Reason) String() string {
	return [...]string{
		Sleep:          "sleep",
		GroupSwitch:    "a switch in its exclusive group",
		Restart:        "a restart",
		RollingRestart: "a restart",
		Pause:          "a pause",
		Override:       "a scale-in by an operator",
		Autoscale:      "autoscaling",
		Watch:          "a restart by --watch",
		Removal:        "the end of its `slimfaas up` or a reload",
	}[r]
}

// DeliversEvents reports whether a subscriber's victims get events until the last step of their drain.
func (r Reason) DeliversEvents() bool {
	return r == Sleep || r == Restart || r == RollingRestart || r == Override || r == Autoscale
}

// Timeouts are the settings for drains.
type Timeouts struct {
	Idle           time.Duration // SCALER_IDLE_DRAIN_TIMEOUT; zero means no limit
	IdleIsExplicit bool          // the user has set it
	Manual         time.Duration // SCALER_DRAIN_TIMEOUT; zero means no limit
	// ManualIsExplicit is true if the user has set Manual.
	ManualIsExplicit bool
	// Operator is the --timeout of a restart or pause, zero for --force, and nil if neither was given.
	Operator *time.Duration
}

// The names under which users know the Timeouts.
const (
	settingIdle    = "SCALER_IDLE_DRAIN_TIMEOUT"
	settingManual  = "SCALER_DRAIN_TIMEOUT"
	settingTimeout = "--timeout"
	settingForce   = "--force"
	settingWatch   = "watch: false"
	settingPause   = "slimfaas pause"
	settingCall    = "DefaultSync.HttpTimeout"
)

// Limit is how long a drain waits for one kind of work. The zero value is no limit.
type Limit struct {
	Timeout time.Duration
	Setting string // where Timeout comes from
}

// IsSet reports whether there is a limit.
func (l Limit) IsSet() bool { return l.Setting != "" }

// isShorterThan reports whether l ends a wait before other does.
func (l Limit) isShorterThan(other Limit) bool {
	return l.IsSet() && (!other.IsSet() || l.Timeout < other.Timeout)
}

// limitOf returns the limit of a setting for which zero means none.
func limitOf(timeout time.Duration, setting string) Limit {
	if timeout == 0 {
		return Limit{}
	}
	return Limit{timeout, setting}
}

// Limits say how long each kind of work may delay the stop of a replica.
type Limits struct {
	// Requests applies to requests and async attempts.
	Requests Limit
	// Admitted, if not zero, extends Requests for the requests that a victim has admitted during the drain.
	// It counts from the last admission.
	Admitted time.Duration
	// Connections applies to standing connections, which have no end of their own: upgraded connections, event
	// streams and TCP connections. Those that remain are closed just before the stop.
	Connections Limit
	// Upgraded is set if upgraded connections are closed before that, while the drain goes on.
	Upgraded Limit
	// ClosesSilent is true if WebSockets and event streams are closed as soon as they fall silent, once the replica
	// has no request and passes its idle check.
	ClosesSilent bool
	// EndsEventsEarly is true if deliveries from before the drain may finish in a victim's last step.
	EndsEventsEarly bool
	// ClosesRelays is true if ClosesSilent needs no silence from a victim that has taken an event during the drain,
	// because it may be relaying events to its clients.
	ClosesRelays bool
	// AdmitsNested is true if victims take nested calls, because no replica remains and a call does not cancel the drain.
	AdmitsNested bool
	// Serves is true if victims take all calls again while the drain waits for long requests.
	Serves bool
	// ServesLate is true if they do so only as a last resort, because each call that they take delays another function.
	ServesLate bool
}

// IsFixed reports whether the user has set a limit for the whole drain, which calls taken meanwhile do not extend.
func (l Limits) IsFixed() bool { return l.Requests.IsSet() && l.Admitted == 0 }

// LimitsFor returns the limits of a drain. It is the only place that decides how long work may delay a stop.
func LimitsFor(reason Reason, timeouts Timeouts) Limits {
	idle := limitOf(timeouts.Idle, settingIdle)
	manual := limitOf(timeouts.Manual, settingManual)
	isCommand := reason == Restart || reason == RollingRestart || reason == Pause
	limits := Limits{Requests: manual, Connections: manual, ClosesSilent: isCommand || reason == GroupSwitch}
	limits.AdmitsNested = reason == Restart || reason == Pause || reason == GroupSwitch
	limits.Serves = reason == Restart || reason == GroupSwitch
	limits.ServesLate = reason == GroupSwitch
	limits.EndsEventsEarly = reason == Restart || reason == RollingRestart
	limits.ClosesRelays = limits.EndsEventsEarly && timeouts.Operator == nil
	switch {
	case reason == Watch: // the supervisor times this drain itself, so that it works without a scaler
		return agentLimits(wire.WatchDrainTimeout, settingWatch)
	case reason == Removal:
		return agentLimits(wire.RemovalDrainTimeout, settingPause)
	case isCommand && timeouts.Operator != nil:
		limits.Requests = Limit{*timeouts.Operator, settingTimeout}
		if *timeouts.Operator == 0 {
			limits.Requests.Setting = settingForce
		}
		limits.Connections = limits.Requests
	case reason == Autoscale: // nobody waits for the stop, so all work may finish, but a WebSocket never would
		return Limits{Upgraded: manual}
	case reason == Sleep || reason == GroupSwitch || reason == Restart: // new calls wait for the stop, or cancel it
		limits.Connections = idle
		if timeouts.IdleIsExplicit || manual.isShorterThan(idle) {
			limits.Requests = idle
		}
	}
	if limits.Requests.Setting == settingManual && !timeouts.ManualIsExplicit {
		limits.Admitted = timeouts.Manual
	}
	return limits
}

// agentLimits returns the limits of a stop that an agent decides by itself.
func agentLimits(timeout time.Duration, setting string) Limits {
	return Limits{Requests: Limit{timeout, setting}, Connections: Limit{0, setting}, AdmitsNested: true}
}
