package orchestrator

import (
	"context"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
)

// A FollowerScaler is an Orchestrator that can put workloads to sleep that are no functions. It must be a Maintainer
// too, and can scale them only while Maintain runs.
type FollowerScaler interface {
	// Followers returns the namespaces that have SlimFaas/SleepAll, by name. One that has not changed keeps its pointer.
	// An EnvironmentSink is told of changes.
	Followers() map[string]*follow.Namespace
	// SleepFollowers stores the followers' replica counts, and then scales them to zero. It returns the first error.
	SleepFollowers(ctx context.Context, followers []*follow.Follower, reason string, epoch uint64) error
	// WakeFollowers scales the followers to their WakeReplicas. It returns the first error.
	WakeFollowers(ctx context.Context, followers []*follow.Follower, reason string) error
}
