package apiclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
)

const (
	// ReconnectInterval is the mean time between attempts to reach an unresponsive API server.
	ReconnectInterval = time.Second
	// minHealthyWatchDuration is how long a watch session must have lasted to be restarted without a delay.
	minHealthyWatchDuration = 10 * time.Second
	// SyncTimeout bounds the initial listing of all resources.
	SyncTimeout = time.Minute
)

// Informers starts informers, and counts their listings. The zero value is ready to use.
type Informers struct{ listCount atomic.Uint64 }

// ListCount returns the number of full listings requested from the API server so far.
func (i *Informers) ListCount() uint64 { return i.listCount.Load() }

// InformerSpec describes what an informer watches, and how objects are trimmed before they are cached.
type InformerSpec struct {
	ResourceClient
	ExampleObject runtime.Object
	// Trim must not change its own result, because an informer applies it twice to the objects of a streaming list.
	Trim cache.TransformFunc
}

// Start starts an informer that runs until ctx is done. put and remove are called from a single
// goroutine.
func (i *Informers) Start(
	ctx context.Context, wg *sync.WaitGroup, spec InformerSpec, abort context.CancelCauseFunc,
	put func(any), remove func(namespace, name string),
) (cache.InformerSynced, error) {
	informer := cache.NewSharedIndexInformer(i.newListWatch(ctx, spec.ResourceClient, abort), spec.ExampleObject, 0,
		cache.Indexers{})
	if err := informer.SetTransform(spec.Trim); err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.Resource, err)
	}
	registration, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    put,
		UpdateFunc: func(_, o any) { put(o) },
		DeleteFunc: func(o any) {
			if tombstone, isTombstone := o.(cache.DeletedFinalStateUnknown); isTombstone {
				o = tombstone.Obj
			}
			if deleted, ok := o.(metav1.Object); ok {
				remove(deleted.GetNamespace(), deleted.GetName())
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", spec.Resource, err)
	}
	wg.Go(func() { informer.RunWithContext(ctx) })
	return registration.HasSynced, nil
}

// maxThrottleDuration is how long the API server may reject a watch with 429 before the session fails. The
// informer retries without missing anything, whereas a full relist would add to the server's load.
const maxThrottleDuration = 10 * time.Second

// newListWatch returns a ListerWatcher that aborts the session when a request fails. The informer would retry
// by itself, but the scaler would not know that its cache is stale.
func (i *Informers) newListWatch(
	ctx context.Context, r ResourceClient, abort context.CancelCauseFunc,
) cache.ListerWatcher {
	abortOnError := func(verb string, err error) {
		if err != nil && ctx.Err() == nil && !isRecoverableWatchError(err) {
			abort(fmt.Errorf("%s %s: %w", verb, r.Resource, err))
		}
	}
	var mu sync.Mutex            // guards throttledSince
	var throttledSince time.Time // zero unless the last watch request got a 429
	isTolerableThrottling := func(err error) bool {
		mu.Lock()
		defer mu.Unlock()
		if !apierrors.IsTooManyRequests(err) {
			throttledSince = time.Time{}
			return false
		}
		if throttledSince.IsZero() {
			throttledSince = time.Now()
		}
		return time.Since(throttledSince) < maxThrottleDuration
	}
	return &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			i.listCount.Add(1)
			list, err := r.list(ctx, o)
			abortOnError("list", err)
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			if o.SendInitialEvents != nil && *o.SendInitialEvents {
				i.listCount.Add(1) // a streaming list
			}
			events, err := r.watch(ctx, o)
			if !isTolerableThrottling(err) {
				abortOnError("watch", err)
			}
			return events, err
		},
	}
}

// WaitToReconnect waits until a watch session that began at startedAt and has failed may be restarted, or until ctx is
// done.
func (c *Client) WaitToReconnect(ctx context.Context, startedAt time.Time) error {
	if time.Since(startedAt) < minHealthyWatchDuration { // it was probably refused, and an immediate retry would be too
		if err := sleepWithJitter(ctx); err != nil {
			return err
		}
	}
	return c.waitForAPIServer(ctx)
}

// sleepWithJitter waits for ReconnectInterval ± 50 %, or until ctx is done.
func sleepWithJitter(ctx context.Context) error {
	timer := time.NewTimer(ReconnectInterval/2 + rand.N(ReconnectInterval))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// waitForAPIServer waits until the API server responds.
func (c *Client) waitForAPIServer(ctx context.Context) error {
	for {
		pingCtx, cancel := context.WithTimeout(ctx, ShortRequestTimeout)
		err := c.ping(pingCtx)
		cancel()
		if err == nil {
			return nil
		}
		if err := sleepWithJitter(ctx); err != nil {
			return err
		}
	}
}
