package stall

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

func newTestBudget(streamCount int64) *Budget {
	return NewBudget(streamCount*RequestWindow, slog.New(slog.DiscardHandler))
}

// openUpload opens a stream whose caller has sent data and then waits.
func openUpload(t *testing.T, b *Budget, caller, data string, contentLength int64) (*http.Request, *Stream) {
	body, sender := io.Pipe()
	go func() { _, _ = io.WriteString(sender, data) }()
	r := httptest.NewRequest(http.MethodPost, "/", body)
	r.ContentLength = contentLength
	r, s := b.Open(httptest.NewRecorder(), r)
	s.SetCaller(quota.CallerOf(caller, netip.Addr{}))
	t.Cleanup(s.Close)
	return r, s
}

// stalledBytesAfterDelay waits until unread bodies have been probed.
func stalledBytesAfterDelay(b *Budget) int64 {
	synctest.Sleep(stallDelay)
	stalledBytes, _ := b.Stats()
	return stalledBytes
}

var largeBody = strings.Repeat("0123456789", minStalledBytes)

func TestOnlyWaitingDataCounts(t *testing.T) {
	for name, test := range map[string]struct {
		data                string
		contentLength, want int64
	}{
		"quiet":          {"a message", -1, 0},
		"unknown length": {largeBody, -1, RequestWindow},
		"long":           {largeBody, 1 << 30, RequestWindow},
		"short":          {largeBody, int64(len(largeBody)), int64(len(largeBody))},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestBudget(1)
				r, _ := openUpload(t, b, "a", test.data, test.contentLength)
				if got := stalledBytesAfterDelay(b); got != test.want {
					t.Errorf("unread: %d bytes, want %d", got, test.want)
				}
				got := make([]byte, len(test.data))
				if _, err := io.ReadFull(r.Body, got); err != nil || string(got) != test.data {
					t.Errorf("the body has changed; %v", err)
				}
				if got := stalledBytesAfterDelay(b); got != 0 {
					t.Errorf("read: %d bytes, want 0", got)
				}
			})
		})
	}
}

func TestStreamCanStallAgainAndCloseReleasesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestBudget(1)
		r, s := openUpload(t, b, "a", largeBody, -1)
		for range 3 {
			_, _ = io.CopyN(io.Discard, r.Body, 100)
			if got, _ := b.Stats(); got != 0 {
				t.Errorf("after a read: %d bytes", got)
			}
			if got := stalledBytesAfterDelay(b); got != RequestWindow {
				t.Errorf("after a pause: %d bytes", got)
			}
		}
		s.Close()
		if got := stalledBytesAfterDelay(b); got != 0 {
			t.Errorf("after Close: %d bytes", got)
		}
	})
}

func TestEvictsNewestStreamOfLargestUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestBudget(4)
		var requests []*http.Request
		for _, caller := range []string{"a", "a", "a", "a", "a", "b", "c"} {
			r, _ := openUpload(t, b, caller, largeBody, -1)
			requests = append(requests, r)
			stalledBytesAfterDelay(b)
		}
		var evicted []int
		for i, r := range requests {
			if _, err := r.Body.Read(make([]byte, 1)); err != nil && errors.Is(context.Cause(r.Context()), errEvicted) {
				evicted = append(evicted, i)
			}
		}
		if _, count := b.Stats(); count != 3 || !slices.Equal(evicted, []int{2, 3, 4}) {
			t.Errorf("evicted %d streams: %v", count, evicted)
		}
	})
}

// openDownload opens a gRPC call whose replica sends without end.
func openDownload(t *testing.T, b *Budget, caller string) (io.Reader, *Stream) {
	r, s := b.Open(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil))
	s.SetCaller(quota.CallerOf(caller, netip.Addr{}))
	t.Cleanup(s.Close)
	resp := WatchResponse(r.Context(), &http.Response{Body: io.NopCloser(endlessSocket{})}, nil)
	s.RecordResponse()
	stalledBytesAfterDelay(b)
	return resp.Body, s
}

func TestEvictsRefusableStreamsAndThenTheLongestStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(7*responseCost, slog.New(slog.DiscardHandler))
		streams := map[string]*Stream{}
		var slowBody io.Reader
		_, streams["other's download"] = openDownload(t, b, "b")
		slowBody, streams["slow"] = openDownload(t, b, "a")
		_, streams["abandoned first"] = openDownload(t, b, "a")
		_, streams["upload"] = openUpload(t, b, "a", largeBody, responseCost)
		_, streams["abandoned second"] = openDownload(t, b, "a")
		_, streams["other's upload"] = openUpload(t, b, "b", largeBody, responseCost)
		_, streams["abandoned third"] = openDownload(t, b, "a")
		for _, want := range []string{"upload", "abandoned first", "abandoned second", "abandoned third"} {
			_, _ = io.CopyN(io.Discard, slowBody, 1)
			_, streams["successor of "+want] = openDownload(t, b, "a")
			for name, s := range streams {
				if s.IsEvicted() != (name == want) {
					t.Fatalf("%q is evicted: %t; want only %q", name, s.IsEvicted(), want)
				}
			}
			delete(streams, want)
		}
	})
}

// trailerAtEOF is a reader that stores trailers as it ends, as the bodies of net/http do.
type trailerAtEOF func()

func (store trailerAtEOF) Read([]byte) (int, error) {
	store()
	return 0, io.EOF
}

func TestTrailersAppearWhenUserReachesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestBudget(1)
		original := httptest.NewRequest(http.MethodPost, "/", nil)
		original.ContentLength = -1
		original.Trailer = http.Header{"Sum": nil}
		original.Body = io.NopCloser(trailerAtEOF(func() { original.Trailer.Set("Sum", "1") }))
		r, s := b.Open(httptest.NewRecorder(), original)
		defer s.Close()
		received := &http.Response{}
		received.Body = io.NopCloser(trailerAtEOF(func() { received.Trailer = http.Header{"Sum": {"2"}} }))
		resp := WatchResponse(r.Context(), received, nil)
		stalledBytesAfterDelay(b)
		if got := r.Trailer.Get("Sum") + resp.Trailer.Get("Sum"); got != "" {
			t.Errorf("a probe has changed the trailers: %q", got)
		}
		_, _ = io.Copy(io.Discard, io.MultiReader(r.Body, resp.Body))
		if got := r.Trailer.Get("Sum") + resp.Trailer.Get("Sum"); got != "12" {
			t.Errorf("Sum trailers of the request and the response, joined = %q, want %q", got, "12")
		}
	})
}
