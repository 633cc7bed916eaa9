package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Watch begins a watch. End it with Unwatch.
func (f *Fleet) Watch() *localapi.Watcher { return f.ledger.Watch() }

// Unwatch ends a watch.
func (f *Fleet) Unwatch(w *localapi.Watcher) { f.ledger.Unwatch(w) }

// Revision is that of the last event.
func (f *Fleet) Revision() uint64 { return f.ledger.Revision() }

// publish writes the whole state of a workload into the ledger, unless the workload was removed. The lock is held.
func (f *Fleet) publish(w *workload) {
	if !w.removed {
		f.ledger.Publish(f.workload(w))
		w.revision = f.ledger.Scaled(w.f.Name).Revision
	}
}

// Output copies what a replica has printed. All lives of one name have one log, so who follows it sees a function sleep and wake.
func (f *Fleet) Output(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error {
	f.mu.Lock()
	of := f.workloads[function]
	first := "fn-" + function + "-0"
	if of != nil && replica == "" {
		for _, r := range of.live() {
			first = r.name
		}
		replica = first
	}
	f.mu.Unlock()
	err := process.ErrNoLog
	if of != nil && isReplica(replica, function) {
		var more func() bool
		if follow {
			more = func() bool { return true }
		}
		err = f.o.Host.CopyLog(ctx, w, replica, lines, more)
	}
	if errors.Is(err, process.ErrNoLog) {
		return fmt.Errorf("%w: %q has printed nothing", localapi.ErrUnknown, replica)
	}
	return err
}

// isReplica says whether a name can be that of a replica of a function: it becomes part of a path.
func isReplica(name, function string) bool {
	number, of := strings.CutPrefix(name, "fn-"+function+"-")
	return of && number != "" && strings.Trim(number, "0123456789") == ""
}
