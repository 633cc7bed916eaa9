package jobapi

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// principal is the caller of a request about jobs (tasks that run to completion), as identified by the edge that
// received it. The kind CALLER_KIND_OUTSIDE is an anonymous external caller, and CALLER_KIND_KEY an external caller
// with an API key. All other kinds count as internal.
type principal struct {
	kind wire.CallerKind
	// namespaceScope is set for a caller that is internal only in some Kubernetes namespaces, such as a
	// replica that runs there. It lists those namespaces. If it is nil, kind applies in every namespace.
	namespaceScope *wire.JobNeighbor
	// rules say what the caller's short names mean.
	rules environment.Rules
}

// principalOf returns the caller of a request. Neighbor is the protocol's name for principal.namespaceScope.
func (s *Service) principalOf(request interface {
	GetCallerKind() wire.CallerKind
	GetNeighbor() *wire.JobNeighbor
},
) principal {
	return principal{request.GetCallerKind(), request.GetNeighbor(), s.config.Table.NamespaceRules()}
}

// classifyForJob returns how the caller is classified for one job, which can depend on the job's namespace.
// catalog holds the configurations of all jobs, and jobConfig that of this job, or nil if the job no longer
// exists. If visible is false, the job must be hidden from the caller.
func (p principal) classifyForJob(
	catalog *wire.JobConfigure, jobConfig *wire.JobConfiguration,
) (kind wire.CallerKind, visible bool) {
	if p.namespaceScope == nil || !catalog.GetIsolatesNamespaces() ||
		(jobConfig != nil && slices.Contains(p.namespaceScope.GetNamespaces(), jobConfig.GetNamespace())) {
		return p.kind, true
	}
	// The job is not in one of the caller's namespaces, so the caller counts as external. GetElsewhere
	// returns the caller's kind for such jobs. GetLockedOut reports that the edge requires an API key from
	// external callers and that this caller sent none.
	kind = wire.CallerKind_CALLER_KIND_OUTSIDE
	if p.namespaceScope.GetKindElsewhere() == wire.CallerKind_CALLER_KIND_KEY {
		kind = p.namespaceScope.GetKindElsewhere()
	}
	return kind, !p.namespaceScope.GetLockedOut()
}

// jobPermissionsOf maps a caller kind to its permissions for jobs. An API key grants access to the edge, but not
// to private jobs.
func jobPermissionsOf(kind wire.CallerKind) job.Caller {
	switch kind {
	case wire.CallerKind_CALLER_KIND_OUTSIDE:
		return job.AnonymousCaller
	case wire.CallerKind_CALLER_KIND_KEY:
		return job.KeyHolder
	default:
		return job.InternalCaller
	}
}

// canSeeJob reports whether a job exists and is visible to the caller.
func (p principal) canSeeJob(catalog *wire.JobConfigure, jobConfig *wire.JobConfiguration) bool {
	configuration, err := parseJobConfig(jobConfig)
	kind, visible := p.classifyForJob(catalog, jobConfig)
	return err == nil && visible &&
		(configuration.Visibility == job.Public || !jobPermissionsOf(kind).IsExternal())
}

// resolveForStart returns the job for which the caller asks for a run or a schedule, and the caller's kind for it.
func (p principal) resolveForStart(
	catalog *wire.JobConfigure, requestedName string,
) (jobConfig *wire.JobConfiguration, kind wire.CallerKind, refusal *wire.OpResult) {
	jobConfig, _ = p.resolveJob(catalog, requestedName, p.namespaceScope.GetNamespaces())
	kind, visible := p.classifyForJob(catalog, jobConfig)
	switch {
	case visible && jobConfig != nil:
		return jobConfig, kind, nil
	case visible && isPlainName(requestedName) && len(candidateJobs(catalog, requestedName)) == 0:
		return nil, kind, refusalf(wire.Code_CODE_NOT_FOUND, "job %s not found, and there is no fallback configuration %q",
			requestedName, job.DefaultConfigurationName)
	}
	return nil, kind, jobNotFound(requestedName)
}

// visibleJobName returns the stored name of the job that name means to the caller. It returns "" if there is none or
// the caller may not see it.
func visibleJobName(catalog *wire.JobConfigure, name string, caller principal) string {
	jobConfig, _ := caller.resolveJob(catalog, name, caller.namespaceScope.GetNamespaces())
	if !caller.canSeeJob(catalog, jobConfig) {
		return ""
	}
	return jobConfig.GetName()
}

// canSeeRuns reports whether the caller sees a run of the job storedName when it asks for its ID under requestedName.
// The ID tells namesakes apart, so a run's URL stays valid when one appears.
func (p principal) canSeeRuns(catalog *wire.JobConfigure, storedName, requestedName string) bool {
	if jobConfig := findJobConfig(catalog, storedName); jobConfig != nil {
		return slices.Contains(candidateJobs(catalog, requestedName), jobConfig) && p.canSeeJob(catalog, jobConfig)
	}
	return p.canSeeRemovedJob(catalog, storedName, requestedName)
}

// canSeeRemovedJob is canSeeRuns for runs that have outlived their job. Only callers that are internal in every
// namespace see them.
func (p principal) canSeeRemovedJob(catalog *wire.JobConfigure, storedName, requestedName string) bool {
	kind, visible := p.classifyForJob(catalog, nil)
	return refersTo(catalog, requestedName, storedName) && visible && jobPermissionsOf(kind) == job.InternalCaller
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
	name := schedule.GetJob()
	isRequested := refersTo(catalog, requestedName, name)
	if schedule.GetConfigured() || (name != resolvedName && !isRequested) {
		return false
	}
	jobConfig := findJobConfig(catalog, name)
	kind, visible := p.classifyForJob(catalog, jobConfig)
	switch {
	case !visible, kind == wire.CallerKind_CALLER_KIND_OUTSIDE && schedule.GetCallerKind() != kind:
		return false
	case jobConfig != nil:
		return jobConfig.GetName() == resolvedName
	}
	// The default job stands in for a removed one, but only in its own namespace.
	binding := catalog.GetBinding()
	hasStandIn := resolvedName != "" && job.NamespaceOf(binding, resolvedName) == job.NamespaceOf(binding, name)
	return hasStandIn || !jobPermissionsOf(kind).IsExternal()
}
