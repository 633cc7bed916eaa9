package jobapi

import (
	"context"
	"maps"
	"slices"
	"strings"

	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func isQualified(name string) bool { return strings.Contains(name, ".") }

// refersTo reports whether requestedName is the short or the qualified name of the job that is stored as storedName.
func refersTo(catalog *wire.JobConfigure, requestedName, storedName string) bool {
	name, namespace, hasNamespace := strings.Cut(requestedName, ".")
	return name == job.ShortName(storedName) &&
		(!hasNamespace || namespace == job.NamespaceOf(catalog.GetBinding(), storedName))
}

// findJobConfig returns the job of a stored run or schedule, or nil if it has been removed.
func findJobConfig(catalog *wire.JobConfigure, storedName string) *wire.JobConfiguration {
	if binding := catalog.GetBinding(); binding != nil { // after a rollback, a job can have both forms
		storedName = job.StoredName(binding, storedName, job.NamespaceOf(binding, storedName))
	}
	for _, config := range catalog.GetJobs() {
		if config.GetName() == storedName {
			return config
		}
	}
	return nil
}

// candidateJobs returns the jobs that a requested name can mean. An unknown name means the default job, unless it has a
// namespace or is valid only for a CronJob.
func candidateJobs(catalog *wire.JobConfigure, requestedName string) (candidates []*wire.JobConfiguration) {
	for _, config := range catalog.GetJobs() {
		if refersTo(catalog, requestedName, config.GetName()) {
			candidates = append(candidates, config)
		}
	}
	if len(candidates) == 0 && requestedName != job.DefaultConfigurationName && isPlainName(requestedName) {
		return candidateJobs(catalog, job.DefaultConfigurationName)
	}
	return candidates
}

// isPlainName reports whether a name is valid on every platform.
func isPlainName(name string) bool {
	_, err := job.ParseName(name)
	return err == nil
}

// resolveJob returns the job that a name means to the caller, who runs in callerNamespaces. If it means none, ambiguous
// may list the namespaces among which the caller must choose. A caller that may not use its own namespace's job never
// gets another one instead.
func (p principal) resolveJob(
	catalog *wire.JobConfigure, requestedName string, callerNamespaces []string,
) (jobConfig *wire.JobConfiguration, ambiguous []string) {
	candidates := candidateJobs(catalog, requestedName)
	if len(candidates) == 1 && (isQualified(requestedName) || !p.rules.AreApart || catalog.GetBinding() == nil) {
		return candidates[0], nil
	}
	caller := ""
	if len(callerNamespaces) > 0 {
		caller = callerNamespaces[0]
	}
	byNamespace := map[string]*wire.JobConfiguration{}
	for _, config := range candidates {
		if !p.rules.AreApart || config.GetNamespace() == caller || p.canSeeJob(catalog, config) {
			byNamespace[config.GetNamespace()] = config
		}
	}
	rules := p.rules
	rules.Own = catalog.GetBinding().GetOwnNamespace()
	namespace, ambiguous := rules.Resolve(environment.Called, caller, slices.Collect(maps.Keys(byNamespace)))
	return byNamespace[namespace], ambiguous
}

// PublicJobNamespaces returns the namespaces of the public jobs, by their short names.
func (s *Service) PublicJobNamespaces() map[string][]string {
	catalog, namespaces := s.jobCatalog(), map[string][]string{}
	for _, config := range catalog.GetJobs() {
		if (principal{kind: wire.CallerKind_CALLER_KIND_OUTSIDE}).canSeeJob(catalog, config) {
			name := job.ShortName(config.GetName())
			namespaces[name] = append(namespaces[name], config.GetNamespace())
		}
	}
	return namespaces
}

// lookUp tells an edge which job a name means.
func (s *Service) lookUp(ctx context.Context, r *wire.ListJobsRequest) (*wire.ListJobsResponse, error) {
	resp := &wire.ListJobsResponse{}
	if catalog := s.jobCatalog(); catalog != nil && catalog.GetBinding() == nil && isPlainName(r.GetLookup().GetName()) {
		return resp, nil // the edge passes the name on, so this need not be up to date
	}
	s.AwaitCatalog(ctx)
	err := s.readJobs(ctx, func(state *jobfsm.State) {
		if state.Config().GetBinding() != nil {
			resp.Match = matchJob(state.Config(), r.GetLookup(), s.principalOf(r))
		}
	})
	return resp, err
}

func matchJob(catalog *wire.JobConfigure, lookup *wire.JobLookup, caller principal) *wire.JobMatch {
	candidates := candidateJobs(catalog, lookup.GetName())
	match := &wire.JobMatch{HasNamesakes: len(candidates) > 1}
	switch config, ambiguous := caller.resolveJob(catalog, lookup.GetName(), lookup.GetCallerNamespaces()); {
	case config == nil:
		for _, candidate := range candidates {
			if slices.Contains(ambiguous, candidate.GetNamespace()) && caller.canSeeJob(catalog, candidate) {
				match.Candidates = append(match.Candidates, job.QualifiedName(candidate.GetName(), candidate.GetNamespace()))
			}
		}
	case caller.canSeeJob(catalog, config):
		match.Job = job.QualifiedName(config.GetName(), config.GetNamespace())
		match.KeyName = job.ShortName(lookup.GetName())
		if isQualified(config.GetName()) {
			match.KeyName = job.QualifiedName(lookup.GetName(), config.GetNamespace())
		}
	}
	return match
}

// findRemovedJob returns the stored name of the one removed job that requestedName refers to and that has runs to
// cancel, or "".
func findRemovedJob(state *jobfsm.State, requestedName string, caller principal) string {
	if hasJobNamed(state.Config(), requestedName) {
		return ""
	}
	var names []string
	for name, j := range state.Jobs() {
		if j.UnfinishedCount() > 0 && caller.canSeeRemovedJob(state.Config(), name, requestedName) {
			names = append(names, name)
		}
	}
	if len(names) != 1 {
		return ""
	}
	return names[0]
}

// hasJobNamed reports whether requestedName refers to any current job.
func hasJobNamed(catalog *wire.JobConfigure, requestedName string) bool {
	return slices.ContainsFunc(catalog.GetJobs(), func(config *wire.JobConfiguration) bool {
		return refersTo(catalog, requestedName, config.GetName())
	})
}
