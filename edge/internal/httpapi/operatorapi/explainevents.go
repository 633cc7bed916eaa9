package operatorapi

import (
	"context"
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxSkipAge is how long a skipped event is explained. It covers a nightly event.
const maxSkipAge = 24 * time.Hour

// addSkippedEvents warns of each event that has skipped a function because it was for another namespace.
func (o Routes) addSkippedEvents(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	if len(f.Spec().SubscribeEvents) == 0 || f.Record().GetNamespace() == "" {
		return
	}
	attempts, _ := o.Edge.CollectAttempts(ctx, &wire.AttemptsAsk{Function: f.Name()}) // a partial list is useful too
	isExplained := map[string]bool{}
	for _, a := range attempts { // newest first
		age := time.Since(time.UnixMilli(a.GetBeganUnixMs()))
		if !recent.IsNamespaceSkip(a) || age > maxSkipAge || isExplained[a.GetEvent()] {
			continue
		}
		isExplained[a.GetEvent()] = true
		e.Warnings = append(e.Warnings, fmt.Sprintf("The event %q skipped %s %s ago, because it was published for "+
			"another namespace. If it should arrive, publish it as %s.",
			a.GetEvent(), f.Name(), userinput.FormatDuration(max(age.Round(time.Second), time.Second)),
			environment.Published.Qualify(a.GetEvent(), f.Namespace())))
	}
}
