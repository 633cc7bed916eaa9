package rpc

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// asker is who asks about jobs, as its edge judges it.
type asker struct {
	kind     wire.CallerKind
	neighbor *wire.JobNeighbor // nil: kind holds for the jobs of every namespace
}

func askerOf(request interface {
	GetCallerKind() wire.CallerKind
	GetNeighbor() *wire.JobNeighbor
},
) asker {
	return asker{request.GetCallerKind(), request.GetNeighbor()}
}

// to says what the caller counts as to a job; one is the job's configuration, nil where it has gone. Without open the job does not exist for
// the caller.
func (a asker) to(setup *wire.JobConfigure, one *wire.JobConfiguration) (kind wire.CallerKind, open bool) {
	if a.neighbor == nil || !setup.GetNamespacesApart() || one != nil && slices.Contains(a.neighbor.GetNamespaces(), one.GetNamespace()) {
		return a.kind, true
	}
	kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	if a.neighbor.GetElsewhere() == wire.CallerKind_CALLER_KIND_KEY {
		kind = a.neighbor.GetElsewhere()
	}
	return kind, !a.neighbor.GetLockedOut()
}

// callerOf says what a caller may ask for. A key opens the door of the edge, and nothing that is private.
func callerOf(kind wire.CallerKind) job.Caller {
	switch kind {
	case wire.CallerKind_CALLER_KIND_OUTSIDE, wire.CallerKind_CALLER_KIND_KEY:
		return job.Outside
	default:
		return job.Internal
	}
}

// shownTo is the name of the configuration that a job has, if it may be shown to the caller; empty: there is no such job for it.
func shownTo(setup *wire.JobConfigure, name string, who asker) string {
	found, configuration, err := configured(setup, name)
	if err != nil {
		return ""
	}
	kind, open := who.to(setup, configurationOf(setup, name))
	if !open || configuration.Visibility == job.Private && callerOf(kind) == job.Outside {
		return ""
	}
	return found
}

// finds says whether the caller finds a schedule under the name of a job. found is the configuration behind that name, which may be that of
// all other names, or empty: a schedule outlives its job, and who is inside can still drop it. For callers from outside without a key, only
// schedules of such callers exist: the others hold what internal callers have written into them.
func (a asker) finds(setup *wire.JobConfigure, one *wire.JobSchedule, named, found string) bool {
	if one.GetConfigured() || one.GetJob() != found && one.GetJob() != named {
		return false
	}
	own := configurationOf(setup, one.GetJob())
	if own.GetName() != one.GetJob() {
		own = nil // the job has gone, and nobody knows its namespace
	}
	kind, open := a.to(setup, own)
	return open && (found != "" || callerOf(kind) != job.Outside) &&
		(kind != wire.CallerKind_CALLER_KIND_OUTSIDE || one.GetCallerKind() == kind)
}
