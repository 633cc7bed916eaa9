package replicas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// Watch subscribes to the state changes of all functions and their replicas. The caller must call Unwatch.
func (f *Fleet) Watch() *agentapi.Watcher { return f.publisher.Watch() }

// Unwatch ends a watch.
func (f *Fleet) Unwatch(w *agentapi.Watcher) { f.publisher.Unwatch(w) }

// Revision returns the sequence number of the latest published state change.
func (f *Fleet) Revision() uint64 { return f.publisher.Revision() }

// publish sends the whole state of a workload to the watching scalers, unless the workload was removed. f.mu
// must be held.
func (f *Fleet) publish(w *workload) {
	if f.workloads[w.fn.Name] == w {
		f.publisher.Publish(f.describeWorkload(w))
		// Publish assigned a new revision to the workload; ScaleResponse only reads it back.
		w.revision = f.publisher.ScaleResponse(w.fn.Name).Revision
	}
}

// CopyReplicaLog implements agentapi.Backend. With options.Follow, it blocks until ctx is done.
//
// An empty replica selects the active one with the highest index. All processes of one replica name share a
// log, so following it continues when the function scales to zero and back.
func (f *Fleet) CopyReplicaLog(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	f.mu.Lock()
	workload := f.workloads[function]
	defaultReplica := "fn-" + function + "-0"
	if workload != nil && replica == "" {
		for _, r := range workload.activeReplicas() {
			defaultReplica = r.name
		}
		replica = defaultReplica
	}
	f.mu.Unlock()
	err := process.ErrNoLog
	if workload != nil && isReplicaName(replica, function) {
		err = f.opts.ProcessManager.CopyLog(ctx, w, replica, options, nil)
	}
	if errors.Is(err, process.ErrNoLog) {
		return noOutputError{replica}
	}
	return err
}

// noOutputError says that a replica has no log. The API reports it as 404, although the function may exist.
type noOutputError struct{ replica string }

func (e noOutputError) Error() string { return fmt.Sprintf("%q has printed nothing", e.replica) }

func (noOutputError) Unwrap() error { return agentapi.ErrUnknownFunction }

// isReplicaName reports whether name is a valid replica name of the function. The name becomes part of a file
// path.
func isReplicaName(name, function string) bool {
	number, ok := strings.CutPrefix(name, "fn-"+function+"-")
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}
