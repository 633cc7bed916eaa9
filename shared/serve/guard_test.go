package serve

import (
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

func TestAGuardRestsUntilItsTimeOrASignal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began, signal, looks := time.Now(), notify.New(), make(chan int64, 100)
		go keepLooking(t.Context(), signal, func(now time.Time) time.Time {
			looks <- now.Sub(began).Milliseconds()
			if len(looks) < 3 {
				return now
			}
			return now.Add(time.Minute)
		})
		for _, ms := range []time.Duration{1000, 1010, 1020} {
			time.AfterFunc(ms*time.Millisecond, signal.Send)
		}
		<-time.After(2 * time.Minute)
		var got []int64
		for len(looks) > 0 {
			got = append(got, <-looks)
		}
		if want := []int64{0, 50, 100, 1000, 1050, 61050}; !slices.Equal(got, want) {
			t.Errorf("looks at %v ms, want %v", got, want)
		}
	})
}

// unconnected is a connection without a socket, which went through these states.
func unconnected(s *conns, plain bool, states ...http.ConnState) *conn {
	c := &conn{TCPConn: &net.TCPConn{}}
	c.plain.Store(plain)
	for _, state := range states {
		s.note(c, state)
	}
	return c
}

func TestAWatchStandsInTimeHoweverLongTheGuardHasRested(t *testing.T) {
	t.Parallel()
	for _, rest := range []time.Duration{time.Millisecond, lookEvery - 1, lookEvery + 1, 7 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s := newConns(0, 0, nil)
			go s.standGuard(t.Context(), IdleTimeout)
			<-time.After(rest)
			c := unconnected(s, true, http.StateNew, http.StateActive)
			var w Watch
			if !w.Start(httptest.NewRequestWithContext(known(t.Context(), c), http.MethodGet, "/", nil), nil) {
				t.Fatal("the request is not watched")
			}
			<-time.After(lookEvery - 1)
			if w.state.Load() == standing {
				t.Errorf("after a rest of %v, the watch of a short request stands", rest)
			}
			<-time.After(lookEvery + 1)
			synctest.Wait()
			if w.state.Load() != standing {
				t.Errorf("after a rest of %v, the watch does not stand within two looks", rest)
			}
			if _, young := s.lasting(); young {
				t.Error("a watch that stands keeps the guard awake")
			}
		})
	}
}

func TestAnIdleConnectionIsClosedInTimeHoweverLongTheGuardHasRested(t *testing.T) {
	t.Parallel()
	for _, rest := range []time.Duration{0, time.Second, IdleTimeout - 1, IdleTimeout + 1, time.Hour + time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newConns(0, 0, nil)
			go s.standGuard(t.Context(), IdleTimeout)
			library := unconnected(s, false, http.StateNew, http.StateIdle)
			<-time.After(rest)
			c := unconnected(s, true, http.StateNew, http.StateIdle)
			touched := unconnected(s, true, http.StateNew, http.StateIdle)
			touched.unread.Store(true)
			<-time.After(IdleTimeout - 1)
			if c.closed.Load() {
				t.Errorf("after a rest of %v, the connection is closed early", rest)
			}
			<-time.After(lookEvery + 1)
			synctest.Wait()
			if !c.closed.Load() || touched.closed.Load() || library.closed.Load() {
				t.Errorf("after a rest of %v, closed are: the stale one %v, one with a request %v, net/http's %v",
					rest, c.closed.Load(), touched.closed.Load(), library.closed.Load())
			}
		})
	}
}
