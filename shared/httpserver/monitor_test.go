package httpserver

import (
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestMonitorSleepsUntilDeadlineOrSignal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		startedAt, signal, scanTimesMs := time.Now(), notify.NewSignal(), make(chan int64, 100)
		go scanRepeatedly(t.Context(), signal, func(now time.Time) time.Time {
			scanTimesMs <- now.Sub(startedAt).Milliseconds()
			if len(scanTimesMs) < 3 {
				return now
			}
			return now.Add(time.Minute)
		})
		for _, ms := range []time.Duration{1000, 1010, 1020} {
			time.AfterFunc(ms*time.Millisecond, signal.Send)
		}
		<-time.After(2 * time.Minute)
		var got []int64
		for len(scanTimesMs) > 0 {
			got = append(got, <-scanTimesMs)
		}
		if want := []int64{0, 50, 100, 1000, 1050, 61050}; !slices.Equal(got, want) {
			t.Errorf("scans at %v ms, want %v", got, want)
		}
	})
}

// newFakeConn returns a connection without a socket that has gone through the given states. onFastPath marks
// it as served by the fast path, which bypasses net/http's server.
func newFakeConn(tracker *connTracker, onFastPath bool, states ...http.ConnState) *conn {
	c := &conn{TCPConn: &net.TCPConn{}}
	c.onFastPath.Store(onFastPath)
	for _, state := range states {
		tracker.setState(c, state)
	}
	return c
}

func TestWatchStartsPollingOnTimeAfterMonitorSleep(t *testing.T) {
	t.Parallel()
	for _, sleep := range []time.Duration{
		time.Millisecond, monitorInterval - 1, monitorInterval + 1, 7 * time.Second, time.Hour,
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := newConnTracker(0, 0, nil)
			go tracker.monitor(t.Context(), IdleTimeout)
			<-time.After(sleep)
			c := newFakeConn(tracker, true, http.StateNew, http.StateActive)
			var w Watch
			if !w.Start(httptest.NewRequestWithContext(withConn(t.Context(), c), http.MethodGet, "/", nil), nil) {
				t.Fatal("the request is not watched")
			}
			<-time.After(monitorInterval - 1)
			if w.state.Load() == watchPolling {
				t.Errorf("after sleeping %v: the watch of a short request is polling", sleep)
			}
			<-time.After(monitorInterval + 1)
			synctest.Wait()
			if w.state.Load() != watchPolling {
				t.Errorf("after sleeping %v: the watch is not polling after two scans", sleep)
			}
			if _, mustRescan := tracker.advanceDisconnectWatches(); mustRescan {
				t.Error("a polling watch keeps the monitor awake")
			}
		})
	}
}

func TestIdleTimeoutIsOnTimeAfterMonitorSleep(t *testing.T) {
	t.Parallel()
	for _, sleep := range []time.Duration{0, time.Second, IdleTimeout - 1, IdleTimeout + 1, time.Hour + time.Second} {
		synctest.Test(t, func(t *testing.T) {
			tracker := newConnTracker(0, 0, nil)
			go tracker.monitor(t.Context(), IdleTimeout)
			netHTTPConn := newFakeConn(tracker, false, http.StateNew, http.StateIdle)
			<-time.After(sleep)
			c := newFakeConn(tracker, true, http.StateNew, http.StateIdle)
			connWithInput := newFakeConn(tracker, true, http.StateNew, http.StateIdle)
			connWithInput.awaitsNetHTTPRead.Store(true)
			<-time.After(IdleTimeout - 1)
			if c.closed.Load() {
				t.Errorf("after sleeping %v: the connection was closed early", sleep)
			}
			<-time.After(monitorInterval + 1)
			synctest.Wait()
			if !c.closed.Load() || connWithInput.closed.Load() || netHTTPConn.closed.Load() {
				t.Errorf("after sleeping %v: closed: expired %v, with input %v, owned by net/http %v",
					sleep, c.closed.Load(), connWithInput.closed.Load(), netHTTPConn.closed.Load())
			}
		})
	}
}
