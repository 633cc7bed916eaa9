package dashboard_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	dashboard "github.com/slimfaas/slimfaas/edge/internal/dashboard"
)

// stage is a feed whose functions the test changes.
type stage struct {
	feed  *dashboard.Feed
	names atomic.Pointer[[]dashboard.Function]
	looks atomic.Int64
	asks  atomic.Int64 // that go on
}

// begin runs f in a bubble with a feed that runs.
func begin(t *testing.T, f func(t *testing.T, s *stage)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &stage{}
		s.put(dashboard.Function{Name: "a"}, dashboard.Function{Name: "b"})
		s.feed = dashboard.NewFeed(func(now time.Time) dashboard.Snapshot {
			s.looks.Add(1)
			return dashboard.Snapshot{Now: now.UnixMilli(), Functions: *s.names.Load()}
		}, func(ctx context.Context) {
			s.asks.Add(1)
			defer s.asks.Add(-1)
			<-ctx.Done()
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.feed.Run(ctx)
		f(t, s)
	})
}

func (s *stage) put(all ...dashboard.Function) { s.names.Store(&all) }

// viewer collects what it is told. It takes nothing while hold is not nil.
type viewer struct {
	got  chan []byte
	hold chan struct{}
	end  context.CancelFunc
	why  chan error
}

func (s *stage) watch(t *testing.T) *viewer {
	ctx, cancel := context.WithCancel(t.Context())
	v := &viewer{got: make(chan []byte, 1000), hold: make(chan struct{}), end: cancel, why: make(chan error, 1)}
	close(v.hold)
	s.join(ctx, v)
	return v
}

func (s *stage) join(ctx context.Context, v *viewer) {
	go func() {
		v.why <- s.feed.Follow(ctx, func(message []byte) error {
			v.got <- message
			<-v.hold
			return nil
		})
	}()
}

// heard are the events since the last call.
func (v *viewer) heard() (all []string) {
	synctest.Wait()
	for {
		select {
		case message := <-v.got:
			all = append(all, string(message))
		default:
			return all
		}
	}
}

func kinds(messages []string) string {
	var all []string
	for _, m := range messages {
		name, _, _ := strings.Cut(strings.TrimPrefix(m, "event: "), "\n")
		all = append(all, name)
	}
	return strings.Join(all, " ")
}

func TestAViewerGetsEverythingAndThenWhatChanges(t *testing.T) {
	begin(t, func(t *testing.T, s *stage) {
		time.Sleep(time.Minute) // of the bubble
		if s.looks.Load() != 0 || s.asks.Load() != 0 {
			t.Fatalf("%d looks and %d ask although nobody looks", s.looks.Load(), s.asks.Load())
		}
		v := s.watch(t)
		first := v.heard()
		if s.asks.Load() != 1 {
			t.Errorf("%d ask while somebody looks", s.asks.Load())
		}
		if len(first) != 1 || !strings.HasPrefix(first[0], "event: whole\n") || !strings.Contains(first[0], `"Name":"b"`) {
			t.Fatalf("first came %q", first)
		}
		s.put(dashboard.Function{Name: "a"}, dashboard.Function{Name: "c", State: dashboard.Ready})
		time.Sleep(300 * time.Millisecond)
		changes := v.heard()
		if len(changes) != 1 {
			t.Fatalf("a change made %q", changes)
		}
		var c struct {
			Functions []dashboard.Function
			Gone      []string
		}
		_, data, _ := strings.Cut(changes[0], "data: ")
		if err := json.Unmarshal([]byte(data), &c); err != nil || len(c.Functions) != 1 || c.Functions[0].Name != "c" || len(c.Gone) != 1 || c.Gone[0] != "b" {
			t.Errorf("the change is %s (%v)", data, err)
		}
		time.Sleep(3 * time.Second)
		if got := kinds(v.heard()); got != "ping ping ping" {
			t.Errorf("in three quiet seconds came %q", got)
		}
		before := len(v.heard())
		for i := range 2000 {
			s.put(dashboard.Function{Name: "a", Running: int32(i)}) //nolint:gosec // small
			time.Sleep(time.Millisecond)
		}
		if n := len(v.heard()) - before; n < 7 || n > 9 {
			t.Errorf("%d messages in 2 s of changes", n)
		}
		v.end()
		if err := <-v.why; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		time.Sleep(time.Second)
		looks := s.looks.Load()
		time.Sleep(time.Minute)
		if s.looks.Load() != looks || s.asks.Load() != 0 {
			t.Error("it still looks although nobody does")
		}
	})
}

func TestAllViewersGetTheSameBytes(t *testing.T) {
	begin(t, func(t *testing.T, s *stage) {
		one, two := s.watch(t), s.watch(t)
		synctest.Wait()
		<-one.got
		<-two.got
		s.put(dashboard.Function{Name: "a", Running: 1})
		time.Sleep(300 * time.Millisecond)
		synctest.Wait()
		a, b := <-one.got, <-two.got
		if &a[0] != &b[0] || !bytes.HasPrefix(a, []byte("event: change")) {
			t.Errorf("%s and %s", a, b)
		}
	})
}

func TestASlowViewerGetsTheNewestState(t *testing.T) {
	begin(t, func(t *testing.T, s *stage) {
		slow := &viewer{got: make(chan []byte, 1000), hold: make(chan struct{}), why: make(chan error, 1)}
		s.join(t.Context(), slow)
		synctest.Wait()
		for i := range 100 {
			s.put(dashboard.Function{Name: "a", Running: int32(i)}) //nolint:gosec // small
			time.Sleep(250 * time.Millisecond)
		}
		if got := kinds(slow.heard()); got != "whole" {
			t.Fatalf("while it takes nothing it got %q", got)
		}
		close(slow.hold)
		if got := slow.heard(); len(got) != 1 || !strings.HasPrefix(got[0], "event: whole") || !strings.Contains(got[0], `"Running":99`) {
			t.Errorf("then came %q", got)
		}
		s.put(dashboard.Function{Name: "a"})
		time.Sleep(300 * time.Millisecond)
		if got := kinds(slow.heard()); got != "change" {
			t.Errorf("and then %q", got)
		}
	})
}

func TestWhoComesLaterSeesNothingOld(t *testing.T) {
	begin(t, func(t *testing.T, s *stage) {
		first := s.watch(t)
		synctest.Wait()
		first.end()
		<-first.why
		s.put(dashboard.Function{Name: "new"})
		if got := s.watch(t).heard(); len(got) != 1 || !strings.Contains(got[0], `"new"`) || strings.Contains(got[0], `"Name":"a"`) {
			t.Errorf("got %q", got)
		}
	})
}

func TestAnEdgeThatStopsEndsItsStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		feed := dashboard.NewFeed(func(time.Time) dashboard.Snapshot { return dashboard.Snapshot{} }, func(context.Context) {})
		ctx, stop := context.WithCancel(t.Context())
		go feed.Run(ctx)
		ended := make(chan error)
		go func() { ended <- feed.Follow(t.Context(), func([]byte) error { return nil }) }()
		synctest.Wait()
		stop()
		if err := <-ended; !errors.Is(err, dashboard.ErrEnded) {
			t.Error(err)
		}
	})
}
