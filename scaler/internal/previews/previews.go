// Package previews keeps the queue's record of the preview namespaces equal to the cluster's Namespaces, and has the
// queue erase those that are gone. It compares state, so it needs no event and no memory of earlier leaders.
package previews

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minPassInterval lets a burst of new Namespaces share one list.
	minPassInterval = 100 * time.Millisecond
	// retryInterval is the time between passes while a change is unfinished.
	retryInterval = time.Second
)

// Queue is what previews need of the queue.
type Queue interface {
	Overrides(context.Context) (*wire.CoordinationState, error)
	ChangePreviews(context.Context, *wire.ChangePreviewsRequest) error
}

// Recorder holds what Lead needs.
type Recorder struct {
	Workloads *workload.Set
	Lister    orchestrator.NamespaceLister
	Queue     Queue
	// OnChange is called when the result of Workloads.IsWithheld may have changed. It must not block.
	OnChange func()
	Log      *slog.Logger
}

// Lead runs on the leading scaler until ctx is done.
func (r Recorder) Lead(ctx context.Context) {
	var loggedErr string
	for ctx.Err() == nil {
		r.OnChange()
		var retry <-chan time.Time
		if cached, recorded, ok := r.Workloads.Previews(); ok && plan(cached, recorded) != nil {
			retry = time.After(retryInterval)
			err := r.reconcile(ctx)
			if err == nil {
				loggedErr = ""
			} else if err.Error() != loggedErr && ctx.Err() == nil {
				loggedErr = err.Error()
				r.Log.Warn("previews not recorded or erased; retrying", "err", err)
			}
		}
		notify.Sleep(ctx, minPassInterval)
		select {
		case <-r.Workloads.PreviewsChanged():
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// reconcile decides from fresh reads, because a cache may lack a Namespace that exists. The records are read first: a
// Namespace existed before it was recorded, so it is missing from a later list only if it has been deleted.
func (r Recorder) reconcile(ctx context.Context) error {
	readAt := time.Now()
	facts, err := r.Queue.Overrides(ctx)
	if err != nil {
		return err
	}
	r.Workloads.SetPauses(readAt, facts.GetOverrides())
	_, recorded, _ := r.Workloads.Previews()
	namespaces, err := r.Lister.ListNamespaces(ctx)
	if err != nil {
		return err
	}
	request := plan(namespaces, recorded)
	if request == nil {
		return nil
	}
	for _, preview := range request.GetErase() {
		successor := namespaces[preview.GetNamespace()]
		if successor != nil && !successor.Settings.IsPreview && r.Workloads.PredatesWatch(successor) {
			preview.SuccessorCreatedUnixMs = successor.CreatedAt.UnixMilli()
		}
	}
	return r.Queue.ChangePreviews(ctx, request)
}

// plan returns the changes that make the recorded UIDs those of the previews, or nil if there are none.
func plan(namespaces map[string]*orchestrator.Namespace, recorded map[string][]string) *wire.ChangePreviewsRequest {
	request := &wire.ChangePreviewsRequest{}
	for name, n := range namespaces {
		if n.Settings.IsPreview && !slices.Contains(recorded[name], n.UID) {
			request.Add = append(request.Add, &wire.Preview{
				Namespace: name,
				Uid:       n.UID,
			})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		current := namespaces[name]
		for _, uid := range recorded[name] {
			preview := &wire.Preview{
				Namespace: name,
				Uid:       uid,
			}
			switch {
			case current == nil || current.UID != uid:
				request.Erase = append(request.Erase, preview)
			case !current.Settings.IsPreview:
				request.Release = append(request.Release, preview)
			}
		}
	}
	if len(request.GetAdd())+len(request.GetRelease())+len(request.GetErase()) == 0 {
		return nil
	}
	return request
}
