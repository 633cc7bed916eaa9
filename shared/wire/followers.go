package wire

import (
	"slices"
	"strings"
)

// FollowersRecordPrefix and a Kubernetes namespace name the record that lists its followers. It is named like a job's
// record and has no addresses, so no release gives it a route or trusts a caller because of it.
const FollowersRecordPrefix = "job//followers/"

// The states of a Follower.
const (
	FollowerReady    = "Ready"    // at least one replica is ready
	FollowerStarting = "Starting" // none is ready yet
	FollowerFailing  = "Failing"  // none is ready, and one crashes or cannot run
	FollowerAsleep   = "Asleep"   // SlimFaas has scaled it to zero, or is doing so
	FollowerStopped  = "Stopped"  // its owner has it at zero
)

// AwaitedFollowerPrefix precedes a follower's name in FunctionRecord.Awaited. No dependency's name has a space.
const AwaitedFollowerPrefix = "follower "

// AwaitsFollowers reports whether the function's calls wait for a follower.
func (r *FunctionRecord) AwaitsFollowers() bool {
	return slices.ContainsFunc(r.GetAwaited(), func(name string) bool {
		return strings.HasPrefix(name, AwaitedFollowerPrefix)
	})
}
