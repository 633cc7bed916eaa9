package jobs

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// jobScope returns nil unless the orchestrator's jobs belong to namespaces.
func (c *Controller) jobScope() *wire.JobNamespaces {
	runner, ok := c.Runner.(orchestrator.NamespacedRunner)
	if !ok {
		return nil
	}
	own, only := runner.JobScope()
	return &wire.JobNamespaces{Own: own, Only: only}
}

// qualifyRuns assigns each run to the job of the namespace in which it runs.
func (c *Controller) qualifyRuns(runs map[string]orchestrator.Run) {
	scope := c.jobScope()
	if scope == nil {
		return
	}
	for name, run := range runs {
		run.Job = job.RelativeName(run.Job, run.Namespace, scope.GetOwn())
		runs[name] = run
	}
}

// extendBinding gives each unbound short name to the job that older releases choose: the one in SlimFaas' namespace, or
// else in the alphabetically first. A queue with an older node knows only these jobs. A name is not passed on when its
// job is removed, because the stored runs would go with it.
func extendBinding(binding *wire.JobBinding, jobs map[string]orchestrator.Job, ownNamespace string) *wire.JobBinding {
	bound := map[string]string{}
	for _, name := range binding.GetNames() {
		bound[job.ShortName(name)] = name
	}
	for _, name := range slices.Sorted(maps.Keys(jobs)) { // NAME sorts before NAME.NAMESPACE
		if bound[job.ShortName(name)] == "" {
			bound[job.ShortName(name)] = job.QualifiedName(name, jobs[name].Namespace)
		}
	}
	return &wire.JobBinding{OwnNamespace: ownNamespace, Names: slices.Sorted(maps.Values(bound))}
}

// adoptBinding takes over the queue's binding, and renames the jobs of the runs in work as the orchestrator names them.
func (t *leaderTerm) adoptBinding(work *wire.JobWorkResponse) {
	if t.binding == nil {
		return
	}
	wasRolledBack := t.queueHasBinding && work.GetBinding() == nil
	if work.GetCanBind() || wasRolledBack {
		t.sentJobsVersion = 0 // the next pass sends the jobs again
	}
	t.queueHasBinding = work.GetBinding() != nil
	if t.queueHasBinding {
		t.binding = work.GetBinding()
	}
	for _, run := range work.GetRuns() {
		run.Job = job.RelativeName(run.GetJob(), job.NamespaceOf(t.binding, run.GetJob()), t.binding.GetOwnNamespace())
	}
}

// listedName returns the name under which users see a job: NAME.NAMESPACE if it has a namesake, and otherwise NAME.
func (c *Controller) listedName(jobs map[string]orchestrator.Job, name string) string {
	shortName := job.ShortName(name)
	for other := range jobs {
		if other == name || job.ShortName(other) != shortName {
			continue
		}
		if name == shortName {
			return job.QualifiedName(name, c.jobScope().GetOwn())
		}
		return name
	}
	return shortName
}

// resolveName returns the orchestrator's name for the job that an operator means, or requestedName if it is unknown or
// ambiguous. A removed job is found by its runs.
func (c *Controller) resolveName(jobs map[string]orchestrator.Job, requestedName string) string {
	ownNamespace := c.jobScope().GetOwn()
	if name, namespace, isQualified := strings.Cut(requestedName, "."); isQualified {
		return job.RelativeName(name, namespace, ownNamespace)
	}
	var namespaces []string
	add := func(name string) {
		namespace := job.NamespaceOf(&wire.JobBinding{OwnNamespace: ownNamespace}, name)
		if job.ShortName(name) == requestedName && !slices.Contains(namespaces, namespace) {
			namespaces = append(namespaces, namespace)
		}
	}
	for name := range jobs {
		add(name)
	}
	if lastPass := c.lastPass.Load(); lastPass != nil && len(namespaces) == 0 {
		for _, run := range lastPass.input.Runs {
			add(run.Job)
		}
	}
	var rules environment.Rules
	if c.NamespaceRules != nil {
		rules = c.NamespaceRules()
	}
	rules.Own = ownNamespace
	if namespace, _ := rules.Resolve(environment.Called, "", namespaces); namespace != "" {
		return job.RelativeName(requestedName, namespace, ownNamespace)
	}
	return requestedName
}
