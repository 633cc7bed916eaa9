package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	ownHolderID   = "here pid 1 AAA"
	otherHolderID = "there pid 2 BBB"
)

// lockExchange is a request that a lease must send, and the response to it.
type lockExchange struct {
	request     string // the method, and the value of If-Match or If-None-Match
	status      int    // or one of the two constants below
	etag, value string
}

const (
	connectionBreaks = -1
	edgeHangs        = -2
)

// lockScript is a transport that plays its exchanges in order.
type lockScript struct {
	t         *testing.T
	remaining []lockExchange
}

func (s *lockScript) RoundTrip(r *http.Request) (*http.Response, error) {
	got := strings.TrimSpace(r.Method + " " + cmp.Or(r.Header.Get("If-Match"), r.Header.Get("If-None-Match")))
	if len(s.remaining) == 0 {
		s.t.Fatalf("request = %q, want no further request", got)
	}
	next := s.remaining[0]
	s.remaining = s.remaining[1:]
	if got != next.request {
		s.t.Fatalf("request = %q, want %q", got, next.request)
	}
	switch next.status {
	case connectionBreaks:
		return nil, io.ErrUnexpectedEOF
	case edgeHangs:
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{
		StatusCode: next.status,
		Status:     http.StatusText(next.status),
		Header:     http.Header{"Etag": {next.etag}},
		Body:       io.NopCloser(strings.NewReader(next.value)),
	}, nil
}

type leaseCase struct {
	name      string
	wantError string // a part of its text; empty for success
	exchanges []lockExchange
}

// run calls act in virtual time, with a lease of 30 seconds that must send exactly the case's requests.
func (c leaseCase) run(t *testing.T, act func(*testing.T, *lease) error) {
	t.Run(c.name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			script := &lockScript{t: t, remaining: c.exchanges}
			edge := &Edge{url: "http://edge.test", client: &http.Client{Transport: script}}
			l := newLease(edge, nil, dataScope{}, "backup", 30*time.Second)
			l.holderID = ownHolderID
			switch err := act(t, l); {
			case c.wantError == "":
				if err != nil {
					t.Errorf("error = %v, want nil", err)
				}
			case err == nil || !strings.Contains(err.Error(), c.wantError):
				t.Errorf("error = %v, want it to contain %q", err, c.wantError)
			}
			if len(script.remaining) > 0 {
				t.Errorf("requests that were not sent = %+v, want none", script.remaining)
			}
		})
	})
}

func TestLeaseIsLostOnlyIfLockIsGoneOrReplaced(t *testing.T) {
	t.Parallel()
	lost := errLockLost.Error()
	conflict := lockExchange{"POST v1", 412, "", ""}
	renewed := lockExchange{"POST v1", 200, "v2", ""}
	for _, c := range []leaseCase{
		{"renewed", "", []lockExchange{renewed}},
		{"brief outage", "", []lockExchange{{"POST v1", 503, "", ""}, renewed}},
		{"deleted", lost, []lockExchange{conflict, {"GET", 404, "", ""}}},
		{"replaced", lost, []lockExchange{conflict, {"GET", 200, "v2", otherHolderID}}},
		{"response to a renewal lost", "", []lockExchange{
			{"POST v1", connectionBreaks, "", ""}, conflict, {"GET", 200, "W/v2", ownHolderID}, {"POST v2", 200, "v3", ""},
		}},
		{"holder briefly unreadable", "", []lockExchange{
			conflict, {"GET", 503, "", ""}, conflict, {"GET", 200, "v2", ownHolderID}, {"POST v2", 200, "v3", ""},
		}},
	} {
		c.run(t, func(t *testing.T, l *lease) error {
			l.etag, l.renewedAt = "v1", time.Now()
			err := l.renew(t.Context())
			if got, want := l.killAt().Before(time.Now()), c.wantError == lost; got != want {
				t.Errorf("command is killed at once = %t, want %t", got, want)
			}
			return err
		})
	}
}

func TestLeaseGivesUpBeforeItExpires(t *testing.T) {
	t.Parallel()
	hang := lockExchange{"POST v2", edgeHangs, "", ""}
	c := leaseCase{"edge hangs", "not be renewed in time", []lockExchange{{"POST v1", 200, "v2", ""}, hang, hang}}
	c.run(t, func(t *testing.T, l *lease) error {
		l.etag, l.renewedAt = "v1", time.Now()
		err := l.keepAlive(t.Context())
		if got, want := time.Since(l.renewedAt), 20*time.Second; got != want {
			t.Errorf("keepAlive() returned %v after the last renewal, want %v", got, want)
		}
		return err
	})
}

func TestLeaseAcquisitionRetriesOnlyWhatMaySucceed(t *testing.T) {
	t.Parallel()
	created := lockExchange{"POST *", 200, "v1", ""}
	taken := lockExchange{"POST *", 412, "", ""}
	broken := lockExchange{"POST *", connectionBreaks, "", ""}
	hang := lockExchange{"POST *", edgeHangs, "", ""}
	held := lockExchange{"GET", 200, "v1", otherHolderID}
	for _, c := range []leaseCase{
		{"free", "", []lockExchange{created}},
		{"no edge", "cannot connect", []lockExchange{broken}},
		{"no ETag", "has no ETag", []lockExchange{{"POST *", 200, "", ""}}},
		{"forbidden", "Forbidden", []lockExchange{{"POST *", 403, "", ""}}},
		{"redirected", "unexpected status", []lockExchange{{"POST *", 300, "", ""}}},
		{"rate limited", "", []lockExchange{{"POST *", 429, "", ""}, created}},
		{"edge restarts", "", []lockExchange{{"POST *", 500, "", ""}, broken, created}},
		{"response lost", "", []lockExchange{hang, taken, {"GET", 200, "v1", ownHolderID}, {"POST v1", 200, "v2", ""}}},
		{"just released", "", []lockExchange{taken, {"GET", 404, "", ""}, created}},
		{"held for too long", "held by there pid 2", []lockExchange{taken, held, {"GET v1", edgeHangs, "", ""}, taken, held}},
	} {
		c.run(t, func(t *testing.T, l *lease) error {
			return l.acquire(t.Context(), time.Now().Add(12*time.Second), io.Discard)
		})
	}
}

func TestLeaseWaiterNamesHolderOnceAndFollowsWithoutDelay(t *testing.T) {
	t.Parallel()
	taken := lockExchange{"POST *", 412, "", ""}
	held := lockExchange{"GET", 200, "v1", otherHolderID}
	c := leaseCase{"released during the second poll", "", []lockExchange{
		taken, held, {"GET v1", 304, "", ""},
		taken, held, {"GET v1", 404, "", ""},
		{"POST *", 200, "v2", ""},
	}}
	c.run(t, func(t *testing.T, l *lease) error {
		var progress strings.Builder
		start := time.Now()
		err := l.acquire(t.Context(), time.Time{}, &progress)
		if got, want := progress.String(), "waiting: backup is held by there pid 2\n"; got != want {
			t.Errorf("progress = %q, want %q", got, want)
		}
		if got := time.Since(start); got != 0 {
			t.Errorf("time between the polls = %v, want 0", got)
		}
		return err
	})
}

func TestLeaseReleasesOnlyItsOwnLock(t *testing.T) {
	t.Parallel()
	created := lockExchange{"POST *", 200, "v1", ""}
	broken := lockExchange{"POST *", connectionBreaks, "", ""}
	deleted := lockExchange{"DELETE v1", 204, "", ""}
	conflict := lockExchange{"DELETE v1", 412, "", ""}
	for _, c := range []leaseCase{
		{"held", "", []lockExchange{created, deleted}},
		{"never held", "", []lockExchange{{"POST *", 412, "", ""}}},
		{"brief outage", "", []lockExchange{created, {"DELETE v1", 503, "", ""}, deleted}},
		{"forbidden", "Forbidden", []lockExchange{created, {"DELETE v1", 403, "", ""}}},
		{"expired", "", []lockExchange{created, conflict, {"GET", 404, "", ""}}},
		{"replaced", "", []lockExchange{created, conflict, {"GET", 200, "v2", otherHolderID}}},
		{"renewed late", "", []lockExchange{created, conflict, {"GET", 200, "v2", ownHolderID}, {"DELETE v2", 204, "", ""}}},
		{"failed write was stored", "", []lockExchange{broken, {"GET", 200, "v1", ownHolderID}, deleted}},
		{"failed write was not stored", "", []lockExchange{broken, {"GET", 404, "", ""}}},
		{"failed write stays unknown", "Unavailable", []lockExchange{broken, {"GET", 503, "", ""}}},
	} {
		c.run(t, func(t *testing.T, l *lease) error {
			_ = l.createOrRenew(t.Context(), time.Second) // some cases make it fail
			return l.release(t.Context())
		})
	}
}

func TestLeaseTakesOnlyRefusedDialForClosedTunnel(t *testing.T) {
	t.Parallel()
	tunnel := &Edge{onClose: func() {}}
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	for _, c := range []struct {
		name string
		edge *Edge
		err  error
		want bool
	}{
		{"refused", tunnel, refused, true},
		{"refused without a tunnel", &Edge{}, refused, false},
		{"dial timed out", tunnel, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}, false},
		{"read failed", tunnel, &net.OpError{Op: "read", Err: io.EOF}, false},
		{"cancelled", tunnel, context.Canceled, false},
	} {
		l := lease{edge: c.edge}
		if got := l.isTunnelClosed(c.err); got != c.want {
			t.Errorf("%s: isTunnelClosed() = %t, want %t", c.name, got, c.want)
		}
	}
}
