package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const handoverPollInterval = 250 * time.Millisecond

// handOverServices asks the scaler to point the routed Services at their pods, and prints the result when it has done
// so or ctx ends. services is their last known state.
func handOverServices(
	ctx context.Context, out io.Writer, queue *queueclient.Client, services []*wire.RoutedService, openRestricted bool,
) {
	var request override.Handover
	isPending := func(s *wire.RoutedService) bool { return request.Since == 0 || s.GetHandoverUnixMs() != request.Since }
	if err := submitUntilRecorded(ctx, queue, override.HandoverOp(openRestricted)); err != nil {
		fmt.Fprintf(out, "the queue did not record the request to hand the Services over: %v\n", err)
	}
	for slices.ContainsFunc(services, isPending) && notify.Sleep(ctx, handoverPollInterval) {
		if facts, err := queue.CoordinationState(ctx); err == nil {
			request = override.FindHandover(facts.GetOverrides())
		}
		// A new leader's first table may lack the Services.
		if _, current, err := readWakeProgress(ctx, queue); err == nil && len(current) > 0 {
			services = current
		}
	}
	for _, s := range services {
		result := "it now points at its pods, but only until a pod is replaced"
		switch {
		case isPending(s):
			result = "it was not handed over in time"
		case s.GetProblem() != "":
			result = "it " + s.GetProblem() + ". " + s.GetRemedy()
		}
		fmt.Fprintln(out, printable.Escape("Service "+s.GetName()+" needs its selector back: "+result))
	}
	if slices.ContainsFunc(services, func(s *wire.RoutedService) bool { return isPending(s) || s.GetProblem() != "" }) {
		fmt.Fprintln(out, "If a Service still lists edges after the uninstall, run in its namespace: "+
			"kubectl delete endpointslice -l endpointslice.kubernetes.io/managed-by=scaler.slimfaas.io")
	}
}
