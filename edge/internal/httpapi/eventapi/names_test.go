package eventapi_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/eventapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// failingWaker makes every sleeping subscriber that an event is for appear in the publisher's report.
type failingWaker struct{}

func (failingWaker) WakeAndWait(context.Context, *replica.Function, time.Duration) error {
	return io.EOF
}

func newEnvironmentsFixture(t *testing.T, rules *wire.NamespaceRules) *apitest.Fixture {
	t.Helper()
	fx := apitest.NewFixture(t)
	fx.KeepNamespacesApart(rules)
	for name, subscriptions := range map[string]string{
		"mailer.prod": "paid,only,Private:inside,mixed,user@shop,watched",
		"mailer.pr-1": "paid,Private:inside,Private:mixed,paid@prod,preview",
		"audit.own":   "watched,audit",
	} {
		spec, problems := function.Parse(name, map[string]string{function.AnnotationSubscribeEvents: subscriptions})
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		spec.EventsWake = true
		fx.AddWorkload(name, spec)
	}
	publisher := events.NewPublisher(events.Options{
		Functions:        fx.Functions,
		Waker:            failingWaker{},
		RecentDeliveries: &recent.AttemptLog{},
		Log:              slog.New(slog.DiscardHandler),
	})
	t.Cleanup(publisher.Close)
	eventapi.Register(fx.API, eventapi.Routes{
		Publisher:    publisher,
		Budget:       storedrequest.NewBudget(100, 1<<20, quota.Rule{Percent: 100}),
		MaxBodyBytes: 1000,
	})
	return fx
}

// recipientsOf returns the functions that an event is for, or else the status.
func recipientsOf(fx *apitest.Fixture, peer, event string, headers ...string) string {
	w := apitest.DoRequest(fx.API.PublicHandler(), peer, http.MethodPost, "/publish-event/"+event,
		append(headers, "Prefer: return=representation")...)
	var results []callview.EventResult
	if w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), &results) != nil {
		return strconv.Itoa(w.Code)
	}
	var names []string
	for _, result := range results {
		names = append(names, result.Function)
	}
	return strings.Join(names, " ")
}

func TestEventReachesOneEnvironment(t *testing.T) {
	t.Parallel()
	const unassigned = apitest.ExternalPeer
	plain := newEnvironmentsFixture(t, &wire.NamespaceRules{})
	withDefault := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
	withPreview := newEnvironmentsFixture(t, &wire.NamespaceRules{Previews: []string{"pr-1"}})
	for _, c := range []struct {
		fx                *apitest.Fixture
		peer, event, want string
	}{
		{withDefault, apitest.PreviewPod, "paid", "mailer.pr-1"},
		{withDefault, apitest.PreviewReplica, "paid", "mailer.pr-1"},
		{withDefault, apitest.PreviewPod, "only", "404"},
		{withDefault, apitest.PreviewReplica, "inside", "mailer.pr-1"},
		{withDefault, apitest.PreviewPod, "inside", "404"},
		{withDefault, apitest.PreviewReplica, "only@prod", "mailer.prod"},
		{withDefault, apitest.PreviewReplica, "inside@prod", "404"},
		{withDefault, apitest.PreviewReplica, "inside@pr-1", "mailer.pr-1"},
		{withDefault, unassigned, "paid", "mailer.prod"},
		{withDefault, unassigned, "paid@pr-1", "mailer.pr-1"},
		{withDefault, unassigned, "paid@nowhere", "404"},
		{withDefault, unassigned, "preview", "404"},
		{withDefault, unassigned, "audit", "audit.own"},
		{plain, unassigned, "preview", "mailer.pr-1"},
		{withPreview, unassigned, "preview", "404"},
		{withPreview, unassigned, "paid", "mailer.prod"},
		{plain, unassigned, "paid", "409"},
		{plain, unassigned, "mixed", "mailer.prod"},
		// Names that contain the separator.
		{plain, unassigned, "user@shop", "mailer.prod"},
		{plain, unassigned, "paid@prod", "mailer.prod"},
		{plain, apitest.PreviewPod, "paid@prod", "mailer.pr-1"},
		// The namespace of SlimFaas is no environment, so its subscribers listen beside one.
		{plain, unassigned, "watched", "audit.own mailer.prod"},
		{plain, unassigned, "audit", "audit.own"},
		{plain, apitest.ProductionPod, "watched", "audit.own mailer.prod"},
		{plain, apitest.ProductionReplica, "watched", "mailer.prod"},
	} {
		if got := recipientsOf(c.fx, c.peer, c.event); got != c.want {
			t.Errorf("%+v: %s from %s is for %s, want %s", *c.fx.Functions.NamespaceRules(), c.event, c.peer, got, c.want)
		}
	}
}

func TestLatePodPublishesNothingToProduction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fx := newEnvironmentsFixture(t, &wire.NamespaceRules{DefaultNamespace: "prod"})
		fx.SetEnvironment("pr-1", true)
		fx.SetUnassignedAddresses(nil, nil)
		for event, want := range map[string]string{"paid": "503", "only": "503", "paid@prod": "mailer.prod"} {
			if got := recipientsOf(fx, "10.2.0.7:4000", event); got != want {
				t.Errorf("%s is for %s, want %s", event, got, want)
			}
		}
	})
}

func TestInternalNetworkOpensNoPrivateEventToAnotherNamespacesReplica(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{})
	fx.API.AccessRules.InternalNetworks = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	for peer, want := range map[string]string{apitest.PreviewReplica: "404", apitest.UnassignedPod: "mailer.prod"} {
		if got := recipientsOf(fx, peer, "inside@prod"); got != want {
			t.Errorf("inside@prod from %s is for %s, want %s", peer, got, want)
		}
	}
}

func TestReplicaNeedsAKeyInAnotherNamespace(t *testing.T) {
	t.Parallel()
	fx := newEnvironmentsFixture(t, &wire.NamespaceRules{})
	const key = "0123456789abcdef0123456789abcdef"
	fx.API.CallerKeys = apitest.LoadKeys(t, "ci "+key)
	for _, c := range []struct{ event, header, want string }{
		{"paid@pr-1", "A: b", "mailer.pr-1"},
		{"only@prod", "A: b", "401"},
		{"only@prod", "Authorization: Bearer " + key, "mailer.prod"},
	} {
		if got := recipientsOf(fx, apitest.PreviewReplica, c.event, c.header); got != c.want {
			t.Errorf("%s with %q is for %s, want %s", c.event, c.header, got, c.want)
		}
	}
}
