package projects

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// findUndeclaredSubscriptions returns the stream subscriptions that are stored under the functions' names, and that
// their annotations lack. Call it before the functions are published, because the queue then ends those. It does not
// wait for a stack that is starting.
func (m *Manager) findUndeclaredSubscriptions(
	ctx context.Context, p *project, functions []manifest.Function,
) []streams.Subscription {
	if !m.edges.IsReady() || len(functions) == 0 {
		return nil
	}
	subscriptions, err := listSubscriptions(ctx, m.edges, p.request.Environ)
	if err != nil {
		m.opts.Log.Warn("stream subscriptions not listed", "err", err)
	}
	return slices.DeleteFunc(subscriptions, func(subscription streams.Subscription) bool {
		f, found := findFunction(functions, subscription.Function)
		return !found || f.Spec.StreamsUnknown || declaresStream(f, subscription.Stream)
	})
}

// describeEndedSubscriptions returns a warning for each result of findUndeclaredSubscriptions that ends. One that an
// operator has added through the API stays, which shows only after a moment, unless the function that was replaced had
// declared it.
func (m *Manager) describeEndedSubscriptions(
	ctx context.Context, p *project, undeclared []streams.Subscription, replaced []manifest.Function,
) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, components.UnpublishTimeout)
	defer cancel()
	for _, subscription := range undeclared {
		old, _ := findFunction(replaced, subscription.Function)
		if declaresStream(old, subscription.Stream) || m.awaitEndOfSubscription(ctx, p, subscription) {
			warnings = append(warnings, m.describeEndedSubscription(subscription))
		}
	}
	return warnings
}

func (m *Manager) describeEndedSubscription(subscription streams.Subscription) string {
	text := fmt.Sprintf("warning: the subscription of %s to the stream %s has ended, because the manifest does not "+
		"declare it", subscription.Function, subscription.Stream)
	if subscription.Lag == 0 {
		return text
	}
	dropped := fmt.Sprintf("%d waiting messages were", subscription.Lag)
	if subscription.Lag == 1 {
		dropped = "1 waiting message was"
	}
	return fmt.Sprintf("%s, and %s dropped. While the stream retains its messages, you can subscribe again and "+
		"deliver them with `slimfaas streams replay %s %s --from WHEN`",
		text, dropped, subscription.Stream, m.claims.suggester().Name(subscription.Function))
}

// awaitEndOfSubscription reports whether the subscription has ended by the time that ctx is done.
func (m *Manager) awaitEndOfSubscription(ctx context.Context, p *project, subscription streams.Subscription) bool {
	for {
		current, err := listSubscriptions(ctx, m.edges, p.request.Environ)
		remains := slices.ContainsFunc(current, func(other streams.Subscription) bool {
			return other.Stream == subscription.Stream && other.Function == subscription.Function
		})
		if err == nil && !remains {
			return true
		}
		if !notify.Sleep(ctx, 4*pollInterval) {
			return false
		}
	}
}

// endSubscriptions ends the stream subscriptions of a name that a function gives up. The queue would otherwise keep
// each new message for that name, as for any function that is missing for a while.
func (n *nameClaims) endSubscriptions(ctx context.Context, entry nameEntry, environ []string) {
	if entry.Kind != functionKind {
		return
	}
	err := n.edges.WithOperatorClient(ctx, environ, func(edge *cli.Edge) error {
		subscriptions, err := listSubscriptions(ctx, n.edges, environ)
		for _, subscription := range subscriptions {
			if subscription.Function == entry.Name {
				path := "/data/streams/" + url.PathEscape(subscription.Stream) + "/functions/" + entry.Name
				err = errors.Join(err, edge.DoJSON(ctx, http.MethodDelete, path, nil, nil))
			}
		}
		return err
	})
	if err != nil {
		n.opts.Log.Warn("stream subscriptions of a freed name not ended", "fn", entry.Name, "err", err)
	}
}

// listSubscriptions returns the subscriptions of all streams.
func listSubscriptions(
	ctx context.Context, edges *components.Edges, environ []string,
) (all []streams.Subscription, err error) {
	edge, err := edges.OperatorClient(environ)
	if err != nil {
		return nil, err
	}
	defer edge.Close()
	ctx, cancel := context.WithTimeout(ctx, components.EdgeSyncTimeout)
	defer cancel()
	query := url.Values{"details": {"true"}, "limit": {strconv.Itoa(streams.MaxPageSize)}}
	for {
		var page streams.Page[streams.Stream]
		if err := edge.DoJSON(ctx, http.MethodGet, "/data/streams?"+query.Encode(), nil, &page); err != nil {
			return nil, err
		}
		for _, stream := range page.Items {
			all = append(all, stream.Functions...)
		}
		if page.NextCursor == nil {
			return all, nil
		}
		query.Set("after", *page.NextCursor)
	}
}

func findFunction(functions []manifest.Function, name string) (manifest.Function, bool) {
	i := slices.IndexFunc(functions, func(f manifest.Function) bool { return f.Name == name })
	if i < 0 {
		return manifest.Function{}, false
	}
	return functions[i], true
}

func declaresStream(f manifest.Function, stream string) bool {
	_, isDeclared := f.Spec.StreamSubscription(stream)
	return isDeclared
}
