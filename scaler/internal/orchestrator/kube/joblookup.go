package kube

import (
	"cmp"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

var _ orchestrator.NamespacedRunner = (*Driver)(nil)

// JobScope implements orchestrator.NamespacedRunner.
func (d *Driver) JobScope() (own, only string) {
	if len(d.scope.Watched) == 1 {
		only = d.scope.Watched[0] // empty for all namespaces
	}
	return d.scope.Own, only
}

// jobName returns the name under which a job is reported. A name with a dot could pass for a job of another namespace,
// so it becomes NAMESPACE/NAME, which no caller can ask for.
func (d *Driver) jobName(namespace, name string) string {
	if strings.Contains(name, ".") {
		return namespace + "/" + name
	}
	return job.RelativeName(name, namespace, d.scope.Own)
}

// jobDefinition is a job together with the template for its runs.
type jobDefinition struct {
	orchestrator.Job
	template *batchv1.JobTemplateSpec
}

// lookupJob finds a job by its jobName. Within a namespace, a CronJob takes precedence over the job in configuredJobs,
// except for the default job. The caller holds runMu.
func (s *jobWatchSession) lookupJob(name string) (jobDefinition, bool) {
	definition := jobDefinition{Job: orchestrator.Job{Name: name}, template: &batchv1.JobTemplateSpec{}}
	if ignored := s.cronJobs[name]; ignored != nil {
		definition.IsIgnored = true
		if err := job.CheckCronJobName(ignored.Name); err != nil {
			definition.ConfigWarnings = []string{err.Error()}
		}
		return definition, true
	}
	shortName, namespace, _ := strings.Cut(name, ".")
	definition.Namespace = cmp.Or(namespace, s.scope.Own)
	cronJob := s.cronJobs[definition.Namespace+"/"+shortName]
	configuration, isConfigured := s.configuredJobs[shortName]
	isConfigured = isConfigured && definition.Namespace == s.defaultJobNamespace()
	switch {
	case isConfigured && (cronJob == nil || shortName == job.DefaultConfigurationName):
		definition.Configuration = configuration
		if template, err := templateFromConfiguration(shortName, configuration); err != nil {
			definition.ConfigWarnings = []string{err.Error()}
		} else {
			definition.template = template
		}
	case cronJob != nil:
		definition.template = &cronJob.Spec.JobTemplate
		definition.Configuration, definition.ConfigWarnings = configurationFromCronJob(cronJob)
	default:
		return jobDefinition{}, false
	}
	return definition, true
}

// defaultJobNamespace returns the namespace for jobs without a CronJob: the scaler's own if it is watched,
// and otherwise the first watched one.
func (d *Driver) defaultJobNamespace() string {
	if d.scope.WatchesAll() || slices.Contains(d.scope.Watched, d.scope.Own) {
		return d.scope.Own
	}
	return d.scope.Watched[0]
}
