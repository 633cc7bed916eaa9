package jobapi

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// principal is the caller of a request about jobs (tasks that run to completion), as identified by the edge
// (proxy) that received it. The kind CALLER_KIND_OUTSIDE is an anonymous external caller, and CALLER_KIND_KEY
// an external caller with an API key. All other kinds count as internal.
type principal struct {
	kind wire.CallerKind
	// namespaceScope is set for a caller that is internal only in some Kubernetes namespaces, such as a
	// replica that runs there. It lists those namespaces. If it is nil, kind applies in every namespace.
	namespaceScope *wire.JobNeighbor
}

// principalOf returns the caller of a request. Neighbor is the protocol's name for principal.namespaceScope.
func principalOf(request interface {
	GetCallerKind() wire.CallerKind
	GetNeighbor() *wire.JobNeighbor
},
) principal {
	return principal{request.GetCallerKind(), request.GetNeighbor()}
}

// classifyForJob returns how the caller is classified for one job, which can depend on the job's namespace.
// catalog holds the configurations of all jobs, and jobConfig that of this job, or nil if the job no longer
// exists. If visible is false, the job must be hidden from the caller.
func (p principal) classifyForJob(
	catalog *wire.JobConfigure, jobConfig *wire.JobConfiguration,
) (kind wire.CallerKind, visible bool) {
	// NamespacesApart means that namespaces are isolated from each other.
	if p.namespaceScope == nil || !catalog.GetNamespacesApart() ||
		jobConfig != nil && slices.Contains(p.namespaceScope.GetNamespaces(), jobConfig.GetNamespace()) {
		return p.kind, true
	}
	// The job is not in one of the caller's namespaces, so the caller counts as external. GetElsewhere
	// returns the caller's kind for such jobs. GetLockedOut reports that the edge requires an API key from
	// external callers and that this caller sent none.
	kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	if p.namespaceScope.GetElsewhere() == wire.CallerKind_CALLER_KIND_KEY {
		kind = p.namespaceScope.GetElsewhere()
	}
	return kind, !p.namespaceScope.GetLockedOut()
}

// jobPermissionsOf maps a caller kind to its permissions for jobs. An API key grants access to the edge, but not
// to private jobs.
func jobPermissionsOf(kind wire.CallerKind) job.Caller {
	switch kind {
	case wire.CallerKind_CALLER_KIND_OUTSIDE, wire.CallerKind_CALLER_KIND_KEY:
		return job.ExternalCaller
	default:
		return job.InternalCaller
	}
}

// visibleJobName returns the name of the job configuration that applies to name: name itself, or that of the
// default configuration. It returns "" if there is none or the caller may not see it.
func visibleJobName(catalog *wire.JobConfigure, name string, caller principal) string {
	resolvedName, configuration, err := parseJobConfig(catalog, name)
	if err != nil {
		return ""
	}
	kind, visible := caller.classifyForJob(catalog, findJobConfig(catalog, name))
	if !visible || configuration.Visibility == job.Private && jobPermissionsOf(kind) == job.ExternalCaller {
		return ""
	}
	return resolvedName
}

// canSeeRuns reports whether the caller sees the runs of jobName when it asks for the job requestedName. Runs
// outlive their job. Its visibility and namespace are then unknown, so only callers that are internal in every
// namespace see them.
func (p principal) canSeeRuns(catalog *wire.JobConfigure, jobName, requestedName string) bool {
	if findJobConfig(catalog, jobName).GetName() == jobName {
		return visibleJobName(catalog, requestedName, p) == jobName
	}
	kind, visible := p.classifyForJob(catalog, nil)
	return requestedName == jobName && visible && jobPermissionsOf(kind) == job.InternalCaller
}

// canSeeSchedule reports whether the caller sees schedule when it asks for the job requestedName.
// resolvedName is the result of visibleJobName. It may be empty, because a schedule outlives its job and
// internal callers can still delete it. Schedules that come from a job's configuration (Configured) are never
// shown here.
//
// Anonymous external callers see only schedules that anonymous callers created, because other schedules may
// contain private data.
func (p principal) canSeeSchedule(
	catalog *wire.JobConfigure, schedule *wire.JobSchedule, requestedName, resolvedName string,
) bool {
	if schedule.GetConfigured() || schedule.GetJob() != resolvedName && schedule.GetJob() != requestedName {
		return false
	}
	// findJobConfig falls back to the default configuration, which has another name.
	jobConfig := findJobConfig(catalog, schedule.GetJob())
	if jobConfig.GetName() != schedule.GetJob() {
		jobConfig = nil // the job is gone, so its namespace is unknown
	}
	kind, visible := p.classifyForJob(catalog, jobConfig)
	return visible && (resolvedName != "" || jobPermissionsOf(kind) != job.ExternalCaller) &&
		(kind != wire.CallerKind_CALLER_KIND_OUTSIDE || schedule.GetCallerKind() == kind)
}
