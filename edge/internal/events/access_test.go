package events

import (
	"context"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// withPrivatePath returns a copy of spec in which the path of fixture.publish is private.
func withPrivatePath(spec function.Specification) function.Specification {
	spec.PathsStartWithVisibility = []function.PathRule{{Path: "/hello", Visibility: function.Private}}
	return spec
}

func TestExternalEventSkipsSubscribersWhosePathIsPrivate(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 4)
		respond := func(http.ResponseWriter, *http.Request) {}
		spec := subscriberSpec(noRetries, publicEvent("e"))
		spec.DefaultVisibility = function.Private
		spec.EventsWake = true
		fx.addFunction("by-default", spec, respond)
		fx.addFunction("by-rule", withPrivatePath(spec), respond)
		fx.addFunction("asleep", withPrivatePath(spec))
		var wakes atomic.Int32
		fx.publisher.opts.Waker = wakerFunc(func(context.Context, *replica.Function, time.Duration) error {
			wakes.Add(1)
			return nil
		})
		report := fx.startPublishing("e", false)
		if results := <-report; len(results) != 1 || results[0].GetFunction() != "by-default" || wakes.Load() != 0 {
			t.Errorf("an external publisher reached %v, and woke %d functions", results, wakes.Load())
		}
		report = fx.startPublishing("e", true)
		if results := <-report; len(results) != 2 || wakes.Load() != 1 {
			t.Errorf("an internal publisher reached %v, and woke %d functions", results, wakes.Load())
		}
		if got := fx.publisher.SkippedCount(); got != 2 {
			t.Errorf("%d subscribers count as skipped, want 2", got)
		}
	})
}

func TestSkipForNamespaceIsRecordedButNotCounted(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 4)
		log := &recent.AttemptLog{}
		fx.publisher.opts.RecentDeliveries = log
		spec := subscriberSpec(noRetries, publicEvent("e"))
		fx.functions.Apply(&wire.FunctionRecord{Name: "reader.blog", Namespace: "blog"}, &spec)
		fx.functions.Apply(&wire.FunctionRecord{
			Name:      "writer.shop",
			Namespace: "shop",
			Replicas: []*wire.Replica{
				{Name: "writer-0", Host: "10.0.0.1", Ports: []uint32{80}, State: wire.ReplicaState_REPLICA_STATE_READY},
			},
		}, &function.Specification{})
		caller := &access.Principal{Caller: access.Caller{Addr: netip.MustParseAddr("10.0.0.1")}}
		_, permitted, err := fx.publisher.Publish(t.Context(), "e", caller, false, &wire.StoredRequest{Path: "/"})
		if permitted || err != nil || fx.publisher.SkippedCount() != 0 {
			t.Errorf("permitted %t, error %v, %d counted as skipped", permitted, err, fx.publisher.SkippedCount())
		}
		got := log.Find(&wire.AttemptsAsk{Function: "reader.blog"}).GetAttempts()
		if len(got) != 1 || !recent.IsNamespaceSkip(got[0]) || got[0].GetEvent() != "e" {
			t.Errorf("the subscriber's activity is %v", got)
		}
	})
}

func TestRuleThatArrivesDuringAWakeApplies(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 4)
		spec := subscriberSpec(noRetries, publicEvent("e"))
		spec.EventsWake = true
		fx.addFunction("f", spec)
		fx.publisher.opts.Waker = wakerFunc(func(context.Context, *replica.Function, time.Duration) error {
			fx.addFunction("f", withPrivatePath(spec), func(http.ResponseWriter, *http.Request) {
				t.Error("the private path was called")
			})
			return nil
		})
		report := fx.startPublishing("e", false)
		if results := <-report; len(results) != 1 || results[0].GetError() != function.ReasonPrivatePath {
			t.Errorf("results of the event = %v, want one with the error %q", results, function.ReasonPrivatePath)
		}
	})
}

func TestHelperAppliesItsOwnRules(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for _, isInternal := range []bool{false, true} {
			c := newTestCluster(t, 2, 200)
			helper := c.edges[1]
			f, _ := helper.functions.Get("f")
			record := proto.CloneOf(f.Record())
			record.Version.Seq++
			helper.functions.Apply(record, new(withPrivatePath(*f.Spec())))
			report := c.edges[0].startPublishing("e", isInternal)
			<-report
			if calls, _ := f.Calls.Totals(); (calls > 0) != isInternal {
				t.Errorf("internal publisher %t: the helper made %d calls", isInternal, calls)
			}
		}
	})
}

// wakerFunc is a function that serves as a Waker.
type wakerFunc func(context.Context, *replica.Function, time.Duration) error

func (wake wakerFunc) WakeAndWait(ctx context.Context, f *replica.Function, timeout time.Duration) error {
	return wake(ctx, f, timeout)
}

func TestAnonymousEventSkipsSubscriberWithHost(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 4)
		respond := func(http.ResponseWriter, *http.Request) {}
		subscribe := func(name, item string) {
			spec, _ := function.Parse(name, map[string]string{
				function.AnnotationHost:            name + ".example",
				function.AnnotationSubscribeEvents: item,
			})
			fx.addFunction(name, spec, respond)
		}
		subscribe("closed", "e")
		subscribe("open", "Public:e")
		if results := <-fx.startPublishing("e", false); len(results) != 1 || results[0].GetFunction() != "open" {
			t.Errorf("an external publisher reached %v, want only open", results)
		}
		if results := <-fx.startPublishing("e", true); len(results) != 2 {
			t.Errorf("an internal publisher reached %v, want both", results)
		}
		refusals := fx.functions.PublisherRefusals(time.Now())
		if len(refusals) != 1 || refusals[0].GetFunction() != "closed" || refusals[0].GetSubscription() != "e" {
			t.Errorf("PublisherRefusals() = %v, want that of closed for e", refusals)
		}
		subscribe("closed", "Public:e")
		if refusals := fx.functions.PublisherRefusals(time.Now()); len(refusals) > 0 {
			t.Errorf("PublisherRefusals() after the owner has written Public: = %v, want none", refusals)
		}
	})
}
