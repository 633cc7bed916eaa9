package streamapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (r *request) functionNotFound() error {
	if !r.Table.Synced() {
		return refuse(api.Unavailable("the queue does not know the functions yet. Retry the request, and check that a " +
			"scaler is running."))
	}
	return refuse(problem.FromCode(wire.Code_CODE_NOT_FOUND,
		"This function or its subscription does not exist, or the caller may not access it. GET "+
			"/data/streams/{stream}/functions lists the subscriptions."))
}

// seesFunction reports whether the caller may know of a function, which it may not if that is private to others.
func (r *request) seesFunction(name string) bool {
	caller := r.GetCaller()
	if caller.GetOperator() || caller.GetInternal() {
		return true
	}
	entry, ok := r.Table.Get(name)
	return ok && api.SeesNamespace(caller, streams.NamespaceOf(entry.Record)) &&
		(caller.GetTrusted() || entry.Spec.DefaultVisibility == function.Public)
}

// visibleSubscriptions returns the subscriptions that the caller may see, by function name.
func (r *request) visibleSubscriptions(s *stream.Stream, info stream.Info) (visible []api.Subscription) {
	for _, sub := range s.Subscriptions() {
		name := r.Names.PublicName(sub.Function)
		if !r.seesFunction(name) {
			continue
		}
		described := api.Subscription{
			Stream:                  r.listedName(s),
			Function:                name,
			Active:                  sub.Active,
			DeliveryMode:            function.DeliveryMode(sub.DeliveryMode).String(),
			Generation:              sub.Generation.String(),
			StartSequence:           sub.StartSequence - 1,
			AcknowledgedThrough:     sub.AcknowledgedThrough,
			LastAcknowledged:        sub.LastAcknowledged,
			RetentionGapCount:       sub.RetentionGapCount,
			Lag:                     sub.Lag,
			PendingCount:            sub.Pending,
			WaitingForCallbackCount: sub.WaitingForCallback,
			RetryScheduledCount:     sub.RetryScheduled,
			FailedCount:             sub.Failed,
			RunnableCount:           sub.Runnable,
			ExpiredByAgeCount:       sub.GapsByAge,
			ExpiredByLengthCount:    sub.GapsByLength,
			EvictedCount:            sub.GapsByCapacity,
			BlockedCount:            sub.Blocked,
			Snapshot:                r.snapshot,
		}
		if sub.LastStatus != 0 {
			described.LastStatus = new(sub.LastStatus)
		}
		visible = append(visible, described)
	}
	slices.SortFunc(visible, func(a, b api.Subscription) int { return strings.Compare(a.Function, b.Function) })
	return visible
}

func (r *request) listSubscriptions(context.Context) (any, error) {
	page := api.Page[api.Subscription]{Items: []api.Subscription{}}
	err := r.viewStream(func(s *stream.Stream, info stream.Info) error {
		list := "functions/" + info.Generation.String()
		limit, after, err := r.parsePage(list)
		if err != nil {
			return err
		}
		for _, sub := range r.visibleSubscriptions(s, info) {
			if sub.Function <= after {
				continue
			}
			if len(page.Items) == limit {
				page.NextCursor = newCursor(list, page.Items[limit-1].Function)
				break
			}
			page.Items = append(page.Items, sub)
		}
		return nil
	})
	page.Snapshot = r.snapshot
	return page, err
}

// findSubscription returns the requested subscription and its stream.
func (r *request) findSubscription() (sub api.Subscription, info stream.Info, err error) {
	name := r.subscriberName()
	err = r.viewStream(func(s *stream.Stream, current stream.Info) error {
		for _, candidate := range r.visibleSubscriptions(s, current) {
			if candidate.Function == name {
				sub = candidate
				info = current
				return nil
			}
		}
		return r.functionNotFound()
	})
	return sub, info, err
}

func (r *request) getSubscription(context.Context) (any, error) {
	sub, _, err := r.findSubscription()
	return sub, err
}

func (r *request) subscribe(ctx context.Context) (any, error) {
	var info stream.Info
	err := r.viewStream(func(_ *stream.Stream, current stream.Info) error {
		info = current
		return nil
	})
	if err != nil {
		return nil, err
	}
	name := r.subscriberName()
	entry, ok := r.Table.Get(name)
	if !ok || !r.seesFunction(name) {
		return nil, r.functionNotFound()
	}
	if reason := checkManualSubscription(entry, info); reason != "" {
		return nil, refuse(problem.FromCode(wire.Code_CODE_CONFLICT, "Nothing was changed: "+reason+"."))
	}
	return nil, r.Streams.Subscribe(ctx, info.Name, info.Generation, name)
}

// checkManualSubscription returns why a request may not subscribe a function to a stream, or "". A request never gives
// a function messages, or publishers, that its own configuration does not admit.
func checkManualSubscription(entry *functiontable.Entry, info stream.Info) (reason string) {
	spec := entry.Spec
	declared, isDeclared := spec.StreamSubscription(stream.ShortName(info.Name))
	hasPrivatePaths := spec.DefaultVisibility != function.Public ||
		slices.ContainsFunc(spec.PathsStartWithVisibility, func(rule function.PathRule) bool {
			return rule.Visibility != function.Public
		})
	switch {
	case entry.Err != nil || len(entry.Record.GetProblems()) > 0:
		return "the function's configuration is invalid; `slimfaas explain` shows the problems"
	case spec.TCPOnly:
		return "messages are HTTP requests, and the function has only TCP ports"
	case info.Private && streams.NamespaceOf(entry.Record) != info.Namespace:
		return "the stream is private to another namespace"
	case isDeclared && (spec.VisibilityOnJoining(declared, info.Private) != function.Public) != info.Private:
		return "the function asks for a " + declared.Visibility.String() + " stream, and this one is not"
	case isDeclared:
		return ""
	case entry.Record.GetKind() == wire.KindWorker:
		return "a worker receives only the streams in subscribeStreams of its own configuration"
	case !info.Private && (hasPrivatePaths || spec.RequireKey):
		return "anyone may publish to this stream, but the function has private paths or requires an API key. To " +
			"subscribe it nevertheless, add Public:" + stream.ShortName(info.Name) + " to its " +
			function.AnnotationSubscribeStream
	}
	return ""
}

func (r *request) unsubscribe(ctx context.Context) (any, error) {
	sub, info, err := r.findSubscription()
	if err != nil {
		return nil, err
	}
	return nil, r.Streams.Unsubscribe(ctx, info.Name, info.Generation, sub.Function)
}

// replay restarts a subscription, or only describes what it would be afterwards.
func (r *request) replay(ctx context.Context) (any, error) {
	sub, info, err := r.findSubscription()
	if err != nil {
		return nil, err
	}
	from, err := parseReplayStart(r.query["from"], info, time.Now())
	if err != nil {
		return nil, err
	}
	start, dropped, err := r.Streams.PreviewReplay(info.Name, info.Generation, sub.Function, from)
	if err != nil {
		return nil, err
	}
	if !api.IsChange(r.GetOperation()) {
		sub = restartedAt(sub, start, info)
		sub.DroppedCount = &dropped
		return sub, nil
	}
	err = r.Streams.Replay(ctx, info.Name, info.Generation, sub.Function, from)
	if err != nil {
		return nil, err
	}
	sub, _, err = r.findSubscription()
	sub.DroppedCount = &dropped
	return sub, err
}

// restartedAt returns what a subscription would be after a replay from the message with this number.
func restartedAt(sub api.Subscription, start uint64, info stream.Info) api.Subscription {
	lag := max(info.Last+1, start) - start
	return api.Subscription{
		Stream:               sub.Stream,
		Function:             sub.Function,
		Active:               true,
		DeliveryMode:         sub.DeliveryMode,
		Generation:           sub.Generation,
		Snapshot:             sub.Snapshot,
		StartSequence:        start - 1,
		AcknowledgedThrough:  start - 1,
		Lag:                  lag,
		RunnableCount:        lag,
		RetentionGapCount:    sub.RetentionGapCount,
		ExpiredByAgeCount:    sub.ExpiredByAgeCount,
		ExpiredByLengthCount: sub.ExpiredByLengthCount,
		EvictedCount:         sub.EvictedCount,
	}
}

// parseReplayStart parses a duration before now, a time, a message ID, or the word "earliest".
func parseReplayStart(text string, info stream.Info, now time.Time) (streams.Position, error) {
	const errorText = "Invalid replay position."
	if strings.EqualFold(text, "earliest") {
		return streams.Position{}, nil
	}
	if strings.Contains(text, "_") {
		number, err := parsePosition(text, info, info.First, errorText)
		return streams.Position{Number: number}, err
	}
	// An unescaped plus sign in a time zone arrives as a blank.
	start, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if age, ok := userinput.Duration(text, 0); ok && age >= 0 {
		start, err = now.Add(-age), nil
	}
	if err != nil {
		return streams.Position{}, refuse(api.BadRequest(errorText, "The parameter from must be a duration such as 24h, "+
			"a time such as 2026-01-31T08:00:00Z, a message ID, or earliest."))
	}
	return streams.Position{UnixMs: max(start.UnixMilli(), 1)}, nil
}
