package dockeragent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/job"
)

// service returns the service of a job that has a container and still has its short name.
func (t *jobTemplate) service() names.Service {
	return names.Service{
		Project:   t.sourceContainer.Config.Labels[compose.LabelProject],
		ShortName: job.FunctionKeyPrefix + t.name,
	}
}

// isBeingRecreated reports whether the job's container has the temporary name that Compose uses during a replacement.
// It then defines the job only while no other container does, so that the job and its schedules never disappear.
func (t *jobTemplate) isBeingRecreated() bool {
	return compose.Read(engine.ToComposeInspection(t.sourceContainer)).HasTemporaryName
}

// nameJobs takes all jobs that have a container, and returns them under the names that belong to their projects. Among
// new jobs, the agent's own project takes precedence, and then the oldest container, as in earlier releases.
func (d *Driver) nameJobs(ctx context.Context, found []*jobTemplate) (named []*jobTemplate, err error) {
	if len(found) > 0 {
		select {
		case <-d.initialSyncDone: // the agent's own project is known
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	slices.SortFunc(found, func(a, b *jobTemplate) int {
		return cmp.Or(
			trueFirst(!a.isBeingRecreated(), !b.isBeingRecreated()),
			trueFirst(a.service().Project == d.ownProject, b.service().Project == d.ownProject),
			cmp.Compare(a.sourceContainer.Created, b.sourceContainer.Created),
		)
	})
	byService := map[names.Service]*jobTemplate{}
	for _, t := range found {
		switch first := byService[t.service()]; {
		case first == nil:
			byService[t.service()] = t
		case !t.isBeingRecreated():
			first.problems = append(first.problems,
				fmt.Sprintf("container %s has the same name and is ignored; give it a unique name with the label %s",
					t.sourceContainer.Name[1:], labelApp))
		}
	}
	for service := range d.names {
		if service.IsJob() && byService[service] == nil {
			d.recordGone(service)
		}
	}
	for _, t := range found {
		if entry := d.names[t.service()]; entry == nil || !entry.Exists() {
			d.names.Add(t.service(), d.opts.Namespace)
			d.hasUnsavedNames = true
		}
	}
	if d.hasUnsavedNames {
		d.saveNames()
	}
	for service, t := range byService {
		named = append(named, t.withNames(d.names[service])...)
	}
	d.updateLenientJobs(named)
	return named, nil
}

// withNames returns a copy of the job for each name under which it runs.
func (t *jobTemplate) withNames(entry *names.Entry) []*jobTemplate {
	listed := *t
	listed.name = strings.TrimPrefix(entry.FunctionName(), job.FunctionKeyPrefix)
	if entry.Role == names.Pending {
		listed.claimedName = t.name
	}
	if entry.Role != names.AliasOwner {
		return []*jobTemplate{&listed}
	}
	alias := *t
	alias.configuration.Schedules = nil // they would fire twice
	return []*jobTemplate{&listed, &alias}
}
