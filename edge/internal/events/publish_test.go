package events

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture is a Publisher whose subscribers are test servers.
type fixture struct {
	t                 *testing.T
	functions         *replica.Set
	publisher         *Publisher
	lastRecordVersion uint64
}

func newPool(t *testing.T) *upstream.Pool {
	pool := upstream.New()
	t.Cleanup(pool.Close)
	return pool
}

func newFixture(t *testing.T, concurrency int) *fixture {
	set := replica.NewSet(loadreport.NewTracker())
	fx := &fixture{
		t:         t,
		functions: set,
		publisher: NewPublisher(Options{
			Functions:          set,
			Transport:          newPool(t),
			MaxConcurrentCalls: concurrency,
			Budget:             newBudget(),
			DrainTimeout:       5 * time.Second,
			Log:                slog.New(slog.DiscardHandler),
		}),
	}
	t.Cleanup(fx.publisher.Close)
	return fx
}

// addFunction adds a function with one replica per handler. A nil handler stands for a replica that is still
// starting.
func (f *fixture) addFunction(name string, spec function.Specification, replicas ...http.HandlerFunc) {
	f.lastRecordVersion++
	record := &wire.FunctionRecord{
		Name:            name,
		Version:         &wire.Version{Epoch: 1, Seq: f.lastRecordVersion},
		DesiredReplicas: int32(len(replicas)),
	}
	for i, handler := range replicas {
		state := wire.ReplicaState_REPLICA_STATE_READY
		if handler == nil {
			state = wire.ReplicaState_REPLICA_STATE_STARTING
			handler = func(http.ResponseWriter, *http.Request) {
				f.t.Errorf("%s: a replica that is not ready was called", name)
			}
		}
		server := startServer(f.t, handler)
		record.Replicas = append(record.Replicas, newReplica(fmt.Sprintf("fn-%s-%d", name, i), server.Listener.Addr(), state))
	}
	f.functions.Apply(record, &spec)
}

func newReplica(name string, address net.Addr, state wire.ReplicaState) *wire.Replica {
	host, port, _ := net.SplitHostPort(address.String())
	portNumber, _ := strconv.Atoi(port)
	return &wire.Replica{Name: name, Host: host, Ports: []uint32{uint32(portNumber)}, State: state, Instance: "1"}
}

// publish publishes an event, and returns its results, and whether it has a subscriber that the caller may reach.
func (f *fixture) publish(ctx context.Context, event string, callerIsInternal bool) ([]*wire.EventResult, bool) {
	caller := access.NewPrincipal(access.Caller{}, access.Keys{IsOperator: callerIsInternal}, access.Settings{}, nil)
	results, permitted, err := f.publisher.Publish(ctx, event, &caller, false, &wire.StoredRequest{
		Method: "POST",
		Path:   "/hello",
		Query:  "x=1",
		Body:   []byte("body"),
	})
	if err != nil {
		f.t.Errorf("Publish(%s): %v", event, err)
	}
	return results, permitted
}

// startPublishing publishes an event in the background, and returns the channel for its results.
func (f *fixture) startPublishing(event string, callerIsInternal bool) <-chan []*wire.EventResult {
	report := make(chan []*wire.EventResult, 1)
	go func() {
		results, _ := f.publish(f.t.Context(), event, callerIsInternal)
		report <- results
	}()
	return report
}

func subscriberSpec(retry function.RetryConfiguration, subscriptions ...function.Subscription) function.Specification {
	var spec function.Specification
	spec.SubscribeEvents = subscriptions
	spec.Configuration.DefaultPublish = retry
	return spec
}

var noRetries = function.RetryConfiguration{HttpTimeout: 5}

func publicEvent(name string) function.Subscription {
	return function.Subscription{Name: name, Visibility: function.Public}
}

func privateEvent(name string) function.Subscription {
	return function.Subscription{Name: name, Visibility: function.Private}
}

func TestEachReadyReplicaOfEachSubscriberIsCalledOnce(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 64)
		var mu sync.Mutex
		calls := map[string]int{}
		countingHandler := func(name string) http.HandlerFunc {
			return func(_ http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				mu.Lock()
				defer mu.Unlock()
				calls[name+" "+r.Method+" "+r.RequestURI+" "+string(body)]++
			}
		}
		fx.addFunction("one", subscriberSpec(noRetries, publicEvent("reload")), countingHandler("one-0"),
			countingHandler("one-1"), nil)
		fx.addFunction("two", subscriberSpec(noRetries, publicEvent("other"), publicEvent("reload")), countingHandler("two-0"))
		fx.addFunction("other-case", subscriberSpec(noRetries, publicEvent("Reload")), countingHandler("other-case-0"))
		fx.addFunction("asleep", subscriberSpec(noRetries, publicEvent("reload")))
		results, permitted := fx.publish(t.Context(), "reload", false)
		if !permitted {
			t.Fatal("no subscriber")
		}
		if len(results) != 3 || results[0].Function != "one" || results[0].Replica != "fn-one-0" ||
			results[2].Function != "two" {
			t.Errorf("results of the event = %v, want 3, the first from fn-one-0 and the last from function two", results)
		}
		for _, r := range results {
			if r.Status != 200 || r.Tries != 1 || r.Error != "" {
				t.Errorf("result = %v, want status 200 at the first attempt and no error", r)
			}
		}
		for _, name := range []string{"one-0", "one-1", "two-0"} {
			if calls[name+" POST /hello?x=1 body"] != 1 {
				t.Errorf("%s was not called once: %v", name, calls)
			}
		}
		if len(calls) != 3 {
			t.Errorf("calls = %v, want 3", calls)
		}
	})
}

func TestFirstSubscriptionDeterminesVisibility(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 1)
		fx.addFunction("private-first",
			subscriberSpec(noRetries, privateEvent("a"), publicEvent("a"), privateEvent("b")), func(
				http.ResponseWriter, *http.Request,
			) {
			})
		fx.addFunction("public-first", subscriberSpec(noRetries, publicEvent("c"), privateEvent("c")), func(
			http.ResponseWriter, *http.Request,
		) {
		})
		for _, c := range []struct {
			event            string
			isInternalCaller bool
			wantPermitted    bool
		}{
			{"a", false, false}, {"a", true, true}, {"b", false, false}, {"b", true, true}, {"c", false, true},
			{"c", true, true}, {"d", true, false},
		} {
			results, permitted := fx.publish(t.Context(), c.event, c.isInternalCaller)
			if permitted != c.wantPermitted {
				t.Errorf("event %s, internal %v: permitted %v", c.event, c.isInternalCaller, permitted)
			}
			if permitted && len(results) != 1 {
				t.Errorf("event %s: %d results, want 1", c.event, len(results))
			}
		}
	})
}

func TestRetriesFollowDefaultPublish(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 64)
		retry := function.RetryConfiguration{
			HttpTimeout:       1,
			TimeoutRetries:    []int{0, 0},
			HttpStatusRetries: []int{503},
			HttpStatusSuccess: []int{303, 409},
		}
		respondWith := func(statuses ...int) http.HandlerFunc {
			var n atomic.Int32
			return func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(statuses[min(int(n.Add(1)), len(statuses))-1])
			}
		}
		abort := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
		hang := func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // the server notices a disconnect only after the body is read
			<-r.Context().Done()
		}
		fx.addFunction("f", subscriberSpec(retry, publicEvent("e")), respondWith(503, 200), respondWith(503),
			respondWith(404), abort, hang, respondWith(200),
			respondWith(302), respondWith(303), respondWith(409))
		start := time.Now()
		report := fx.startPublishing("e", false)
		got := <-report
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Errorf("the report came after %v, want the HttpTimeout", elapsed)
		}
		for i, want := range []struct {
			status, tries uint32
			reason        string
		}{
			{200, 2, ""}, {503, 3, "the function responded with an error"}, {404, 1, "the function responded with an error"},
			{0, 3, "the function closed the connection without a response"},
			{0, 1, "no response within 1s (DefaultPublish.HttpTimeout of SlimFaas/Configuration)"}, {200, 1, ""},
			{302, 1, function.ExplainUnsuccessfulStatus("DefaultPublish", 302, "")}, {303, 1, ""}, {409, 1, ""},
		} {
			if r := got[i]; r.Status != want.status || r.Tries != want.tries || r.Error != want.reason {
				t.Errorf("replica %d: %v, want %v", i, r, want)
			}
		}
	})
}

func TestHangingReplicaDoesNotDelayOtherReplicas(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 2)
		release := make(chan struct{})
		served := make(chan string, 8)
		fastHandler := func(name string) http.HandlerFunc {
			return func(http.ResponseWriter, *http.Request) { served <- name }
		}
		fx.addFunction("f", subscriberSpec(function.RetryConfiguration{HttpTimeout: 30}, publicEvent("e")),
			func(http.ResponseWriter, *http.Request) { <-release }, fastHandler("1"), fastHandler("2"), fastHandler("3"))
		report := fx.startPublishing("e", false)
		for range 3 {
			<-served // while the first still hangs
		}
		select {
		case got := <-report:
			t.Fatalf("report before the end: %v", got)
		default:
		}
		close(release)
		if got := <-report; len(got) != 4 || got[0].Status != 200 {
			t.Errorf("results of the event = %v, want 4, the first with status 200", got)
		}
	})
}

func TestDrainingReplicaIsNotRetried(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 1)
		var calls atomic.Int32
		spec := subscriberSpec(function.RetryConfiguration{
			HttpTimeout:       5,
			TimeoutRetries:    []int{0, 0},
			HttpStatusRetries: []int{503},
		}, publicEvent("e"))
		fx.addFunction("f", spec, func(w http.ResponseWriter, _ *http.Request) {
			calls.Add(1)
			f, _ := fx.functions.Get("f")
			old := f.Record().GetReplicas()[0]
			fx.functions.Apply(&wire.FunctionRecord{
				Name:    "f",
				Version: &wire.Version{Epoch: 1, Seq: 100},
				Replicas: []*wire.Replica{{
					Name: old.GetName(), Instance: old.GetInstance(), Host: old.GetHost(), Ports: old.GetPorts(),
					State: wire.ReplicaState_REPLICA_STATE_DRAINING,
				}},
			}, &spec)
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		report := fx.startPublishing("e", false)
		got := (<-report)[0]
		if n := calls.Load(); n != 1 {
			t.Errorf("the replica got %d calls, want 1", n)
		}
		if got.Tries != 1 {
			t.Errorf("Tries = %d, want 1", got.Tries)
		}
		if got.Status != 503 {
			t.Errorf("Status = %d, want 503", got.Status)
		}
		if want := "the replica is no longer ready"; got.Error != want {
			t.Errorf("Error = %q, want %q", got.Error, want)
		}
		f, _ := fx.functions.Get("f")
		if openCalls := f.DrainingReplicas()[0].GetOpen(); openCalls != 0 {
			t.Errorf("%d calls still counted on the draining replica", openCalls)
		}
	})
}

func TestRetriesContinueAfterThePublisherHasLeft(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 1)
		ctx, leave := context.WithCancel(t.Context())
		retry := function.RetryConfiguration{HttpTimeout: 5, TimeoutRetries: []int{2}, HttpStatusRetries: []int{503}}
		fx.addFunction("f", subscriberSpec(retry, publicEvent("e")), func(w http.ResponseWriter, _ *http.Request) {
			if ctx.Err() == nil {
				leave()
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})
		results, _ := fx.publish(ctx, "e", false)
		if len(results) != 1 || results[0].GetStatus() != http.StatusOK || results[0].GetTries() != 2 {
			t.Errorf("results = %v, want one with status 200 after 2 attempts", results)
		}
	})
}

func TestClosedPublisherRejectsEvents(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 1)
		fx.addFunction("f", subscriberSpec(noRetries, publicEvent("e")), func(http.ResponseWriter, *http.Request) {})
		fx.publisher.Close()
		_, permitted, err := fx.publisher.Publish(t.Context(), "e", &access.Principal{}, false, &wire.StoredRequest{})
		if !errors.Is(err, errClosed) || !permitted {
			t.Errorf("Publish() = permitted %t, error %v; want true, %v", permitted, err, errClosed)
		}
	})
}

func TestSleepingSubscriberIsWokenOnlyWithEventsWake(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 64)
		var called atomic.Int32
		spec := subscriberSpec(noRetries, publicEvent("e"))
		wakeOnEventSpec := spec
		wakeOnEventSpec.EventsWake = true
		fx.addFunction("asleep", spec)
		fx.addFunction("wakes", wakeOnEventSpec)
		fx.addFunction("broken", wakeOnEventSpec)
		fx.publisher.opts.Waker = wakerFunc(func(_ context.Context, f *replica.Function, timeout time.Duration) error {
			if timeout != 5*time.Second {
				t.Errorf("wake timeout is %v", timeout)
			}
			if f.Name() == "broken" {
				return replica.ErrInvalidConfig
			}
			server := startServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called.Add(1) }))
			fx.functions.Apply(&wire.FunctionRecord{
				Name:            "wakes",
				Version:         &wire.Version{Epoch: 1, Seq: 100},
				DesiredReplicas: 1,
				Replicas:        []*wire.Replica{newReplica("fn-wakes-0", server.Listener.Addr(), wire.ReplicaState_REPLICA_STATE_READY)},
			}, &wakeOnEventSpec)
			return nil
		})
		results, permitted := fx.publish(t.Context(), "e", false)
		if !permitted {
			t.Fatal("not permitted")
		}
		if len(results) != 2 || results[0].Function != "broken" || results[0].Error != replica.ErrInvalidConfig.Error() ||
			results[1].Replica != "fn-wakes-0" || results[1].Status != 200 || called.Load() != 1 {
			t.Errorf("%v, called %d times", results, called.Load())
		}
	})
}

// startServer serves handler until the test ends. Unlike httptest.NewServer, it works in a simulated test.
func startServer(t *testing.T, handler http.Handler) *httptest.Server {
	t.Helper()
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	return server
}
