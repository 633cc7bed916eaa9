package jobs

import (
	"cmp"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/job"
)

// catalog names the jobs, and holds those of the configuration. It is immutable.
type catalog struct {
	scope          apiclient.Scope
	configuredJobs job.Configurations
	jobProblems    []string // what is ignored of the setting that configuredJobs come from
}

// jobName returns the name under which a job is reported. A name with a dot could pass for a job of another namespace,
// so it becomes NAMESPACE/NAME, which no caller can ask for.
func (c catalog) jobName(namespace, name string) string {
	if strings.Contains(name, ".") {
		return namespace + "/" + name
	}
	return job.RelativeName(name, namespace, c.scope.Own)
}

// jobDefinition is a job together with the template for its runs.
type jobDefinition struct {
	orchestrator.Job
	template *batchv1.JobTemplateSpec
}

// lookupJob finds a job by its jobName. Within a namespace, a CronJob takes precedence over the job in configuredJobs,
// except for the default job. The caller holds mu.
func (s *session) lookupJob(name string) (jobDefinition, bool) {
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
		configuration.Source = job.SourceKubernetesSetting
		configuration.Entrypoint = job.EntrypointUnknown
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
func (c catalog) defaultJobNamespace() string {
	if c.scope.WatchesAll() || slices.Contains(c.scope.Watched, c.scope.Own) {
		return c.scope.Own
	}
	return c.scope.Watched[0]
}
