package async

import (
	"bytes"
	"net/http"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestResultIncludesResponseWhenRequested(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.startReplica(func(w http.ResponseWriter, r *http.Request) {
			size, _ := strconv.Atoi(r.URL.Path[1:])
			w.Header().Set("X-Function", "f")
			w.Header().Set("SlimFaas-Forged", "x")
			if r.URL.RawQuery == "broken" {
				w.Header().Set("Content-Length", "100")
				w.WriteHeader(http.StatusNotFound) // a truncated 200 is a failed attempt, and stores nothing
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
			if r.URL.RawQuery == "streamed" {
				w.WriteHeader(http.StatusOK)
				_ = http.NewResponseController(w).Flush()
			}
			_, _ = w.Write(bytes.Repeat([]byte("x"), size))
		})
		stream := queue.nextStream().sendWelcome(1)
		for i, c := range []struct {
			path, query                string
			keepResult, wantBodyStored bool
			wantBodySize               int
		}{
			{"/5", "", false, false, 0},
			{"/5", "", true, true, 5},
			{"/0", "", true, true, 0},
			{"/100000", "streamed", true, true, 100_000},
			{"/1048576", "", true, true, 1 << 20},
			{"/1048576", "streamed", true, true, 1 << 20},
			{"/1048577", "", true, false, 0},
			{"/1048577", "streamed", true, false, 0},
			{"/5", "broken", true, false, 0},
		} {
			request := postRequest(c.path)
			request.Query = c.query
			grant := newGrant(t, uint64(i+1), request)
			grant.KeepResult = c.keepResult
			stream.sendGrant(grant)
			r := stream.awaitResult()
			wantStatus := uint32(http.StatusOK)
			if c.query == "broken" {
				wantStatus = http.StatusNotFound
			}
			if r.GetStatus() != wantStatus || (len(r.GetAnswer()) > 0) != c.keepResult {
				t.Fatalf("%s %s: status %d, stored response of %d bytes", c.path, c.query, r.GetStatus(), len(r.GetAnswer()))
			}
			if c.keepResult {
				var stored wire.StoredAnswer
				if err := proto.Unmarshal(r.GetAnswer(), &stored); err != nil {
					t.Fatal(err)
				}
				if stored.GetStatus() != wantStatus || len(stored.GetBody()) != c.wantBodySize ||
					(stored.GetOmitted() == "") != c.wantBodyStored {
					t.Errorf("%s %s: status %d, %d bytes, omitted %q", c.path, c.query, stored.GetStatus(), len(stored.GetBody()),
						stored.GetOmitted())
				}
				hasReservedHeader, hasFunctionHeader := false, false
				for _, h := range stored.GetHeaders() {
					hasReservedHeader = hasReservedHeader || h.GetName() == "Slimfaas-Forged"
					hasFunctionHeader = hasFunctionHeader || h.GetName() == "X-Function"
				}
				if hasReservedHeader {
					t.Errorf("stored headers = %v, want them without Slimfaas-Forged", stored.GetHeaders())
				}
				if !hasFunctionHeader {
					t.Errorf("stored headers = %v, want X-Function among them", stored.GetHeaders())
				}
			}
			stream.sendAck(r, wire.Code_CODE_OK)
		}
		stream.awaitHeartbeat(func(h *wire.HeldHeartbeat) bool { return h.GetCount() == 0 })
		reservation, err := edge.responseBudget.Reserve(quota.Caller{})
		if err != nil || reservation.Grow(edge.opts.MaxPayloadBytes) != nil {
			t.Error("the memory of kept responses was not released")
		}
	})
}

func TestFunctionIsOfferedNoCompressionButGzip(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		offered := make(chan string, 1)
		startEdge(t, queue).startReplica(func(_ http.ResponseWriter, r *http.Request) {
			offered <- r.Header.Get("Accept-Encoding")
		})
		stream := queue.nextStream().sendWelcome(1)
		for i, c := range []struct{ accepted, want string }{
			{"gzip, deflate, br, zstd", "gzip"}, {"*", "gzip"}, {"br", "identity"}, {"br, gzip;q=0", "identity"},
			{"identity", "identity"}, {"gzip;q=0.5, br;q=0", "gzip;q=0.5, br;q=0"},
		} {
			request := postRequest("/")
			request.Headers = []*wire.Header{{Name: "Accept-Encoding", Values: []string{c.accepted}}}
			stream.sendGrant(newGrant(t, uint64(i+1), request))
			stream.sendAck(stream.awaitResult(), wire.Code_CODE_OK)
			if got := <-offered; got != c.want {
				t.Errorf("Accept-Encoding %q reached the function as %q, want %q", c.accepted, got, c.want)
			}
		}
	})
}

func TestResultSaysWhether404CameFromStartingReplica(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		startEdge(t, queue).startReplica(http.NotFound)
		stream := queue.nextStream().sendWelcome(1)
		for second := range 7 {
			stream.sendGrant(newGrant(t, uint64(second+1), postRequest("/")))
			result := stream.awaitResult()
			if got, want := result.GetReplicaIsStarting(), second < 5; got != want {
				t.Errorf("ReplicaIsStarting after %d s = %t, want %t", second, got, want)
			}
			stream.sendAck(result, wire.Code_CODE_OK)
			time.Sleep(time.Second)
		}
	})
}
