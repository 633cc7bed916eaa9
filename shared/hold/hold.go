// Package hold encodes two open-ended operator instructions, pausing a function and keeping all functions
// awake, as scale overrides. A scale override is a replica count with an expiry time that the queue stores
// under a function's name. The instructions use reserved names that no function can have, so they need no
// Raft command or record format of their own.
package hold

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reserved override names. An override stores only its expiry time, so each kind has a fixed lifetime, from
// which its creation time can be derived. The names and lifetimes are part of the stored format.
const (
	pausedPrefix  = "paused/"     // + subject
	resumedPrefix = "resumed/"    // + subject + "/" + start of the pause, in Unix milliseconds
	keepAwakeName = "keep-awake/" // Replicas holds KeepAwake.OrderTimeout, in seconds

	lifetime        = 10 * 365 * 24 * time.Hour // the longest that the queue accepts
	resumedLifetime = 2 * 365 * 24 * time.Hour  // outlasts the longest maximum age of a call
)

// Subject returns the name under which a function's pause is stored. On Kubernetes, where ownNamespace is set, it
// always includes the namespace, so a pause survives a change of the watched namespaces.
func Subject(function, namespace, ownNamespace string) string {
	if ownNamespace == "" || namespace == "" || strings.HasSuffix(function, "."+namespace) {
		return function
	}
	return function + "." + namespace
}

// Pause is a period in which a function is or was paused, in the queue's Unix milliseconds.
type Pause struct {
	Subject string
	Start   int64
	End     int64 // 0 while the function is paused
}

// ParsePause returns the pause that an override stands for, if any.
func ParsePause(name string, untilUnixMs int64) (Pause, bool) {
	if subject, ok := strings.CutPrefix(name, pausedPrefix); ok {
		return Pause{Subject: subject, Start: untilUnixMs - lifetime.Milliseconds()}, true
	}
	rest, ok := strings.CutPrefix(name, resumedPrefix)
	if !ok {
		return Pause{}, false
	}
	subject, startText, _ := strings.Cut(rest, "/")
	start, err := strconv.ParseInt(startText, 10, 64)
	return Pause{Subject: subject, Start: start, End: untilUnixMs - resumedLifetime.Milliseconds()}, err == nil
}

// ActivePauses returns the pauses that have not ended, by subject.
func ActivePauses(overrides []*wire.Override) map[string]Pause {
	active := map[string]Pause{}
	for _, o := range overrides {
		if p, ok := ParsePause(o.GetFunction(), o.GetUntilUnixMs()); ok && p.End == 0 {
			active[p.Subject] = p
		}
	}
	return active
}

// PauseOp returns the operation that starts a pause.
func PauseOp(subject string) *wire.Op { return setOverride(pausedPrefix+subject, 0, lifetime) }

// ResumeOps returns the operations that end a pause, to be run in order. The first records the period, so that the
// queue does not count it towards the maximum age of waiting calls.
func ResumeOps(p Pause) []*wire.Op {
	return []*wire.Op{
		setOverride(resumedPrefix+p.Subject+"/"+strconv.FormatInt(p.Start, 10), 0, resumedLifetime),
		setOverride(pausedPrefix+p.Subject, -1, 0),
	}
}

// KeepAwake is the instruction to keep every function awake.
type KeepAwake struct {
	Since int64 // in the queue's Unix milliseconds
	// OrderTimeout is how long functions wait for their dependencies. After that they start regardless.
	OrderTimeout time.Duration
}

// FindKeepAwake returns the stored instruction, if there is one.
func FindKeepAwake(overrides []*wire.Override) (KeepAwake, bool) {
	for _, o := range overrides {
		if o.GetFunction() == keepAwakeName {
			return KeepAwake{
				Since:        o.GetUntilUnixMs() - lifetime.Milliseconds(),
				OrderTimeout: time.Duration(o.GetReplicas()) * time.Second,
			}, true
		}
	}
	return KeepAwake{}, false
}

// KeepAwakeOp returns the operation that wakes every function for a caller who waits for timeout. Dependencies get
// two thirds of that time, so that no function is still at zero when the caller gives up.
func KeepAwakeOp(timeout time.Duration) *wire.Op {
	seconds := min(max(timeout/3*2/time.Second, 0), math.MaxInt32)
	return setOverride(keepAwakeName, int32(seconds), lifetime) //nolint:gosec // bounded above
}

// AllowSleepOp returns the operation that undoes KeepAwakeOp.
func AllowSleepOp() *wire.Op { return setOverride(keepAwakeName, -1, 0) }

func setOverride(name string, replicas int32, d time.Duration) *wire.Op {
	return &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: name, Replicas: replicas, ForMs: uint64(d.Milliseconds()), //nolint:gosec // not negative
	}}}
}
