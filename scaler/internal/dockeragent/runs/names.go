package runs

import (
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Service returns the service of a job that has a container and still has its short name.
func (t *Template) Service() names.Service {
	return names.Service{
		Project:   t.SourceContainer.Config.Labels[compose.LabelProject],
		ShortName: job.FunctionKeyPrefix + t.Name,
	}
}

// IsBeingRecreated reports whether the job's container has the temporary name that Compose uses during a replacement.
// It then defines the job only while no other container does, so that the job and its schedules never disappear.
func (t *Template) IsBeingRecreated() bool {
	return compose.Read(engine.ToComposeInspection(t.SourceContainer)).HasTemporaryName
}

// WithNames returns a copy of the job for each name under which it runs.
func (t *Template) WithNames(entry *names.Entry) []*Template {
	listed := *t
	listed.Name = strings.TrimPrefix(entry.FunctionName(), job.FunctionKeyPrefix)
	if entry.Role == names.Pending {
		listed.claimedName = t.Name
	}
	if entry.Role != names.AliasOwner {
		return []*Template{&listed}
	}
	alias := *t
	alias.Configuration.Schedules = nil // they would fire twice
	return []*Template{&listed, &alias}
}
