package projects

import (
	"context"
	"net/http"
	"reflect"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// replaceJobs applies the differences between p.jobs and wanted, and adds them to changes.
func (m *Manager) replaceJobs(ctx context.Context, p *project, wanted []manifest.Job, changes map[string]string) error {
	remaining := map[string]manifest.Job{}
	for _, j := range p.jobs {
		remaining[j.Name] = j
	}
	var added []manifest.Job
	for _, j := range wanted {
		switch old, exists := remaining[j.Name]; {
		case !exists:
			added = append(added, j)
			changes[job.FunctionKeyPrefix+j.Name] = "added"
		case !reflect.DeepEqual(old, j):
			m.opts.Jobs.Replace(j)
			changes[job.FunctionKeyPrefix+j.Name] = "updated"
		}
		delete(remaining, j.Name)
	}
	if err := m.opts.Jobs.Add(added); err != nil { // the stack is stopping
		return err
	}
	var removed []string
	for name := range remaining {
		removed = append(removed, name)
		changes[job.FunctionKeyPrefix+name] = "removed"
	}
	m.opts.Jobs.Remove(removed)
	m.awaitJobs(ctx, wanted, removed, p.request.Environ)
	return nil
}

// listedJob is an entry of GET /jobs/status.
type listedJob struct {
	Name      string `json:"Name"`
	Schedules []struct {
		ID       string `json:"Id"`
		Schedule string `json:"Schedule"`
	} `json:"Schedules"`
}

// matches reports whether l is the job j with its configured schedules.
func (l listedJob) matches(j manifest.Job) bool {
	listed := map[string]bool{}
	for _, schedule := range l.Schedules {
		if _, err := callid.Parse(schedule.ID); err != nil { // only a schedule from the API has a whole ID
			listed[schedule.Schedule] = true
		}
	}
	configured := map[string]bool{}
	for _, schedule := range j.Configuration.Schedules {
		configured[schedule.Schedule] = true
	}
	return l.Name == j.Name && reflect.DeepEqual(listed, configured)
}

// awaitJobs waits until the queue has the wanted jobs and lacks the removed ones, so that the user's next command
// finds them so. It gives up after wakeTimeout, because a private job may be hidden from the supervisor.
func (m *Manager) awaitJobs(ctx context.Context, wanted []manifest.Job, removed, environ []string) {
	if len(wanted)+len(removed) == 0 {
		return
	}
	edge, err := m.edges.OperatorClient(environ)
	if err != nil {
		return
	}
	defer edge.Close()
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	for {
		var listed []listedJob
		err := edge.DoJSON(ctx, http.MethodGet, "/jobs/status", nil, &listed)
		lacksWanted := slices.ContainsFunc(wanted, func(j manifest.Job) bool {
			return !slices.ContainsFunc(listed, func(l listedJob) bool { return l.matches(j) })
		})
		hasRemoved := slices.ContainsFunc(listed, func(l listedJob) bool { return slices.Contains(removed, l.Name) })
		if (err == nil && !lacksWanted && !hasRemoved) || !notify.Sleep(ctx, pollInterval) {
			return
		}
	}
}
