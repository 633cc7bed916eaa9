package events

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// Sender writes Events to the API server.
type Sender struct {
	Client *apiclient.Client
	Log    *slog.Logger
}

// Run sends queued Events until ctx ends. An Event that cannot be sent is logged instead.
func (s Sender) Run(ctx context.Context, pending <-chan *corev1.Event) {
	limiter, lastPrunedAt := eventLimiter{}, time.Now()
	for {
		var event *corev1.Event
		select {
		case <-ctx.Done():
			return
		case event = <-pending:
		}
		now := time.Now()
		if now.Sub(lastPrunedAt) > eventBurst*eventInterval {
			limiter.prune(now)
			lastPrunedAt = now
		}
		if limiter.allow(eventKey{string(event.InvolvedObject.UID), event.Reason}, now) {
			s.send(ctx, event)
		}
	}
}

func (s Sender) send(ctx context.Context, event *corev1.Event) {
	err := s.Client.Core.Post().Namespace(event.Namespace).Resource("events").Body(event).Do(ctx).Error()
	if err == nil || ctx.Err() != nil {
		return
	}
	s.Log.Info("event not recorded", "namespace", event.Namespace, "workload", event.InvolvedObject.Name,
		"reason", event.Reason, "message", event.Message, "err", err)
}

type eventKey struct{ uid, reason string }

// eventLimiter is a token bucket for each workload and reason.
type eventLimiter map[eventKey]*rate.Limiter

// allow reports whether an Event may be recorded now, and takes a token if so.
func (l eventLimiter) allow(key eventKey, now time.Time) bool {
	if l[key] == nil {
		l[key] = rate.NewLimiter(rate.Every(eventInterval), eventBurst)
	}
	return l[key].AllowN(now, 1)
}

// prune deletes the buckets that are full, which behave the same as missing ones.
func (l eventLimiter) prune(now time.Time) {
	maps.DeleteFunc(l, func(_ eventKey, bucket *rate.Limiter) bool { return bucket.TokensAt(now) >= eventBurst })
}
