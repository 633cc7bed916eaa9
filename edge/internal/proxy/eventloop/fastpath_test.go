package eventloop_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sendAll sends requests one after another on one connection from an external address, and returns a summary
// of each response.
func (e *edge) sendAll(t *testing.T, requests ...string) (all []string) {
	t.Helper()
	return e.sendAllFrom(t, 2, requests...)
}

// sendAllFrom is like sendAll, but connects from 127.0.0.n. The edge treats 127.0.0.3 as a trusted proxy, and
// 127.0.0.4 as an internal caller.
func (e *edge) sendAllFrom(t *testing.T, n byte, requests ...string) (all []string) {
	t.Helper()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
	c, err := from.DialContext(t.Context(), "tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	for in := bufio.NewReader(c); len(requests) > 0; requests = requests[1:] {
		if _, err := io.WriteString(c, requests[0]); err != nil {
			return append(all, "the connection has ended")
		}
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			return append(all, "the connection has ended")
		}
		body, err := io.ReadAll(response.Body)
		text := fmt.Sprint(response.StatusCode, " ", string(body))
		if err != nil {
			text = "an incomplete response"
		}
		if response.StatusCode >= 400 {
			text = strconv.Itoa(response.StatusCode)
		}
		all = append(all, text)
	}
	return all
}

func get(path string) string { return "GET /function/app" + path + " HTTP/1.1\r\nHost: e\r\n\r\n" }

func TestRequestInBodyIsNotSmuggled(t *testing.T) {
	t.Parallel()
	backend := newRecorder(t)
	e := newEdge(t, true, backend.address)
	inner := get("/smuggled")
	e.sendAll(t, fmt.Sprintf("POST /function/app/a HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s",
		len(inner), inner), get("/b"))
	if all := backend.takeRequests(); len(all) != 2 || !strings.Contains(all[0], "POST /a ") ||
		!strings.Contains(all[1], "GET /b ") {
		t.Errorf("the function has seen %q", all)
	}
}

func TestFastPathProtectsEverySpellingOfPrivatePath(t *testing.T) {
	t.Parallel()
	backend := newRecorder(t)
	e := newEdge(t, true, backend.address)
	for _, path := range []string{
		"/private", "/Private/x", "//private", "/%70rivate", "/a/../private", "/a/%2e%2e/private", "/./private",
		"/%2Fprivate", "/private?a", "/private;a",
	} {
		if got := e.sendAll(t, get("/public"), get(path)); !slices.Equal(got, []string{"200 ok", "404"}) {
			t.Errorf("%s: %q", path, got)
		}
	}
}

func TestEachRequestOnConnectionIsAuthorizedSeparately(t *testing.T) {
	t.Parallel()
	backend := newRecorder(t)
	private := get("/private")
	for _, fast := range []bool{true, false} {
		e := newEdge(t, fast, backend.address)
		got := e.sendAllFrom(t, 4, private, private, strings.Replace(private, "Host: e", "Host: e.example.com", 1), private,
			strings.Replace(private, "\r\n\r\n", "\r\nOrigin: http://e\r\n\r\n", 1), private)
		if !slices.Equal(got, []string{"200 ok", "200 ok", "404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, an internal caller, another host name and a page: %q", fast, got)
		}
		forwarded := strings.Replace(private, "\r\n\r\n", "\r\nX-Forwarded-For: 127.0.0.4\r\n\r\n", 1)
		got = e.sendAllFrom(t, 3, private, forwarded, private, forwarded)
		if !slices.Equal(got, []string{"404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, a proxy, and an internal caller behind it: %q", fast, got)
		}
	}
}

func TestFastPathDoesNotCallDrainedReplica(t *testing.T) {
	t.Parallel()
	draining, remaining := newRecorder(t), newRecorder(t)
	e := newEdge(t, true, draining.address, remaining.address)
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					e.sendAll(t, slices.Repeat([]string{get("/x")}, 20)...)
				}
			}
		})
	}
	testkit.Eventually(t, 20*time.Second, "the replica gets calls", func() bool {
		return len(draining.takeRequests()) > 0
	})
	f, _ := e.Functions.Get("app")
	record := proto.Clone(e.Record).(*wire.FunctionRecord)
	record.Version.Seq++
	record.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	e.Functions.Apply(record, f.Spec())
	testkit.Eventually(t, 20*time.Second, "the replica is drained", func() bool {
		return f.Draining()[0].GetOpen() == 0
	})
	draining.takeRequests() // from now on, the replica could be stopped
	remaining.takeRequests()
	calls := 0
	testkit.Eventually(t, 20*time.Second, "the other replica gets 100 calls", func() bool {
		calls += len(remaining.takeRequests())
		return calls >= 100
	})
	if late := draining.takeRequests(); len(late) > 0 {
		t.Errorf("%d calls came after the edge had reported that none is open", len(late))
	}
	close(stop)
	callers.Wait()
}

func TestFastPathDiscardsLeftoversOfInvalidResponse(t *testing.T) {
	t.Parallel()
	backend := newRecorder(t)
	e := newEdge(t, true, backend.address)
	for path, want := range map[string]string{
		"/too-long": "200 hi", "/broken": "an incomplete response", "/nonsense": "502",
	} {
		for range 5 {
			if got := e.sendAll(t, get("/x"), get(path)); got[1] != want {
				t.Errorf("%s: %q, want %s", path, got, want)
			}
			if got := e.sendAll(t, get("/x"), get("/x")); !slices.Equal(got, []string{"200 ok", "200 ok"}) {
				t.Errorf("behind %s: %q", path, got)
			}
		}
	}
}
