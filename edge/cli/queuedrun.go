package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// queuedRunReportDelay is longer than a usual cold start of a job's dependencies.
const queuedRunReportDelay = 5 * time.Second

// reportQueuedRun says why a run waits, if it is still queued after queuedRunReportDelay and stop has not been called.
func (e *Edge) reportQueuedRun(ctx context.Context, out io.Writer, name, id string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		if notify.Sleep(ctx, queuedRunReportDelay) {
			fmt.Fprint(out, e.describeQueuedRun(ctx, name, id))
		}
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}

// describeQueuedRun returns a line about a run, or "" unless it is queued.
func (e *Edge) describeQueuedRun(ctx context.Context, name, id string) string {
	var run jobRun
	path := "/job/" + url.PathEscape(name)
	if err := e.DoJSON(ctx, http.MethodGet, path+"/"+id, nil, &run); err != nil || run.State != "Queued" {
		return ""
	}
	var explained statusview.JobExplanation
	_ = e.DoJSON(ctx, http.MethodGet, "/explain"+path, nil, &explained) // fails unless the user is an operator
	text, subject := "The run has not started yet", "job/"+name
	for _, listed := range explained.Runs {
		if listed.ID == id && listed.Reason != "" {
			text += ": " + listed.Reason
		}
	}
	if len(explained.UnreadyDependencies) > 0 {
		subject = explained.UnreadyDependencies[0]
	}
	return printable.Escape(text+"; see "+e.Suggest.Command("explain", subject)+".") + "\n"
}
