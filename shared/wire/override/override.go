// Package override is the encoding of an operator's "pause" and "keep awake" as scale overrides.
//
// Both put autoscaling on hold indefinitely: the first holds one function at zero replicas, and the second
// keeps all functions awake.
//
// A scale override is a replica count with an expiry time that the queue stores under a function's name. This
// package uses reserved names that no function can have, so it needs no Raft command or record format of its
// own.
package override

import (
	"math"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reserved override names. An override stores no creation time, only an expiry time. Each of these overrides
// is therefore given a fixed lifetime, so that its creation time can be derived. The names and lifetimes are
// part of the stored format.
const (
	pausePrefix   = "paused/"     // followed by the function's key (see PauseSubject)
	keepAwakeName = "keep-awake/" // its replica count is reused to store a timeout in seconds; see KeepAwakeOp

	overrideLifetime = 10 * 365 * 24 * time.Hour // the longest that the queue accepts
)

// PauseSubject returns the key under which a function's pause is stored: the function's name, qualified by
// its namespace. (It is not a bus subject.) ownNamespace is the namespace that SlimFaas runs in, and is empty
// outside Kubernetes. On Kubernetes the key always includes the function's namespace, so that a pause
// survives a change of the watched namespaces.
func PauseSubject(function, namespace, ownNamespace string) string {
	if ownNamespace == "" || namespace == "" || strings.HasSuffix(function, "."+namespace) {
		return function
	}
	return function + "." + namespace
}

// ActivePauses returns the set of the keys of paused functions.
func ActivePauses(overrides []*wire.Override) map[string]bool {
	active := map[string]bool{}
	for _, o := range overrides {
		// The override's Function field holds its name, which for a pause is a reserved one.
		if functionKey, ok := strings.CutPrefix(o.GetFunction(), pausePrefix); ok {
			active[functionKey] = true
		}
	}
	return active
}

// PauseOp returns the queue operation that starts a pause. functionKey is the result of PauseSubject.
func PauseOp(functionKey string) *wire.Op {
	return setOverrideOp(pausePrefix+functionKey, 0, overrideLifetime)
}

// ResumeOp returns the operation that undoes PauseOp.
func ResumeOp(functionKey string) *wire.Op {
	return setOverrideOp(pausePrefix+functionKey, -1 /* delete */, 0)
}

// KeepAwake is the instruction to keep every function awake.
type KeepAwake struct {
	Since int64 // when the instruction was given, in Unix milliseconds on the queue's clock
	// OrderTimeout is how long the dependency order is respected when the functions are started. After that
	// time, the remaining ones start without waiting for their dependencies.
	OrderTimeout time.Duration
}

// FindKeepAwake returns the stored instruction, if there is one.
func FindKeepAwake(overrides []*wire.Override) (KeepAwake, bool) {
	for _, o := range overrides {
		if o.GetFunction() == keepAwakeName {
			return KeepAwake{
				Since:        o.GetUntilUnixMs() - overrideLifetime.Milliseconds(),
				OrderTimeout: time.Duration(o.GetReplicas()) * time.Second,
			}, true
		}
	}
	return KeepAwake{}, false
}

// KeepAwakeOp returns the operation that wakes every function and keeps it awake. timeout is how long the
// operator will wait. OrderTimeout is set to two thirds of it, so that every function has been started before
// the operator gives up.
func KeepAwakeOp(timeout time.Duration) *wire.Op {
	seconds := min(max(timeout/3*2/time.Second, 0), math.MaxInt32)
	return setOverrideOp(keepAwakeName, int32(seconds), overrideLifetime)
}

// AllowSleepOp returns the operation that undoes KeepAwakeOp.
func AllowSleepOp() *wire.Op { return setOverrideOp(keepAwakeName, -1 /* delete */, 0) }

// setOverrideOp returns the operation that stores an override. A replica count of -1 deletes it.
func setOverrideOp(name string, replicas int32, ttl time.Duration) *wire.Op {
	return &wire.Op{Op: &wire.Op_SetScale{SetScale: &wire.SetScale{
		Function: name,
		Replicas: replicas,
		ForMs:    uint64(ttl.Milliseconds()),
	}}}
}
