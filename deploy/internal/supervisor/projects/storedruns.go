package projects

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/job"
)

// remedyForStoredRuns says how to delete the unfinished runs of a job name, or else the schedules that were added
// through the API. The result is empty if there are none.
func (n *nameClaims) remedyForStoredRuns(ctx context.Context, edge *cli.Edge, name string) (string, error) {
	// The routes of jobs also respond with 404 to a caller that is no operator.
	if err := edge.DoJSON(ctx, http.MethodGet, "/cluster", nil, nil); err != nil {
		return "", err
	}
	runs, err := listRuns(ctx, edge, name)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(runs, func(run statusview.ListedRun) bool { return run.EndTimestamp <= 0 }) {
		suggest := n.suggesterForRival(name)
		return fmt.Sprintf("list the runs with %s, and cancel each unfinished one with %s",
			suggest.Command("jobs", name), suggest.Command("jobs rm", name, "ID")), nil
	}
	var schedules []json.RawMessage
	path := "/job-schedules/" + name
	if err := edge.DoJSON(ctx, http.MethodGet, path, nil, &schedules); err != nil && !cli.IsNotFound(err) {
		return "", err
	}
	if len(schedules) == 0 {
		return "", nil
	}
	return fmt.Sprintf("list the schedules with GET %s, and delete each with DELETE %[1]s/ID", edge.URL()+path), nil
}

// listRuns returns the latest runs of a job. The queue lists those of a removed job only while one is unfinished.
func listRuns(ctx context.Context, edge *cli.Edge, name string) ([]statusview.ListedRun, error) {
	var runs []statusview.ListedRun
	if err := edge.DoJSON(ctx, http.MethodGet, "/job/"+name, nil, &runs); err != nil && !cli.IsNotFound(err) {
		return nil, err
	}
	return slices.DeleteFunc(runs, func(run statusview.ListedRun) bool { // the default job stands in for a removed one
		id, _ := callid.Parse(run.ID)
		return run.Name != job.RunName(name, id)
	}), nil
}

// removeInheritedRuns deletes the finished runs, with their output, that earlier owners have left under the new names
// of a project's jobs. The queue must know those jobs.
func (n *nameClaims) removeInheritedRuns(ctx context.Context, p *project) {
	for _, name := range p.session.newJobs {
		err := n.edges.WithOperatorClient(ctx, p.request.Environ, func(edge *cli.Edge) error {
			return deleteRunsEndedBefore(ctx, edge, name, *p.appliedAt.Load())
		})
		if err != nil && ctx.Err() == nil {
			n.opts.Log.Warn("runs of a job's earlier owner not deleted", "job", name, "err", err)
		}
	}
	p.session.newJobs = nil
}

func deleteRunsEndedBefore(ctx context.Context, edge *cli.Edge, name string, t time.Time) error {
	const ticksAtUnixEpoch = 621_355_968_000_000_000 // the list counts intervals of 100 ns since the year 1
	limit := ticksAtUnixEpoch + t.UnixNano()/100
	for {
		runs, err := listRuns(ctx, edge, name)
		runs = slices.DeleteFunc(runs, func(run statusview.ListedRun) bool {
			return run.EndTimestamp <= 0 || run.EndTimestamp >= limit
		})
		if len(runs) == 0 {
			return err
		}
		for _, run := range runs {
			if err := edge.DoJSON(ctx, http.MethodDelete, "/job/"+name+"/"+run.ID, nil, nil); err != nil {
				return err
			}
		}
	}
}
