package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// Watch subscribes to the fleet's events. The caller must call Unwatch.
func (f *Fleet) Watch() *localapi.Watcher { return f.ledger.Watch() }

// Unwatch ends a watch.
func (f *Fleet) Unwatch(w *localapi.Watcher) { f.ledger.Unwatch(w) }

// Revision returns the revision of the last event.
func (f *Fleet) Revision() uint64 { return f.ledger.Revision() }

// publish writes the whole state of a workload into the ledger, unless the workload was removed. The lock is held.
func (f *Fleet) publish(w *workload) {
	if !w.removed {
		f.ledger.Publish(f.describeWorkload(w))
		w.revision = f.ledger.Scaled(w.fn.Name).Revision
	}
}

// Output copies the log of a replica to w. All processes of one replica name share a log, so following it
// continues across sleep and wake.
func (f *Fleet) Output(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error {
	f.mu.Lock()
	found := f.workloads[function]
	first := "fn-" + function + "-0"
	if found != nil && replica == "" {
		for _, r := range found.activeReplicas() {
			first = r.name
		}
		replica = first
	}
	f.mu.Unlock()
	err := process.ErrNoLog
	if found != nil && isReplicaName(replica, function) {
		var keepFollowing func() bool
		if follow {
			keepFollowing = func() bool { return true }
		}
		err = f.opts.Host.CopyLog(ctx, w, replica, lines, keepFollowing)
	}
	if errors.Is(err, process.ErrNoLog) {
		return fmt.Errorf("%w: %q has printed nothing", localapi.ErrUnknown, replica)
	}
	return err
}

// isReplicaName reports whether name is a valid replica name of the function. The name becomes part of a file
// path.
func isReplicaName(name, function string) bool {
	number, ok := strings.CutPrefix(name, "fn-"+function+"-")
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}
