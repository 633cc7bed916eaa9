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

// The tests connect from 127.0.0.x. The last octet determines how the test edge classifies the caller.
const (
	externalCaller = 2
	trustedProxy   = 3
	internalCaller = 4
)

// sendAll sends requests one after another on one connection from an external address, and returns a summary
// of each response.
func (e *testEdge) sendAll(t *testing.T, requests ...string) (summaries []string) {
	t.Helper()
	return e.sendAllFrom(t, externalCaller, requests...)
}

// sendAllFrom is like sendAll, but connects from 127.0.0.<sourceOctet>.
func (e *testEdge) sendAllFrom(t *testing.T, sourceOctet byte, requests ...string) (summaries []string) {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, sourceOctet)}}
	c, err := dialer.DialContext(t.Context(), "tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	for reader := bufio.NewReader(c); len(requests) > 0; requests = requests[1:] {
		if _, err := io.WriteString(c, requests[0]); err != nil {
			return append(summaries, "the connection has ended")
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return append(summaries, "the connection has ended")
		}
		body, err := io.ReadAll(response.Body)
		text := fmt.Sprint(response.StatusCode, " ", string(body))
		if err != nil {
			text = "an incomplete response"
		}
		if response.StatusCode >= 400 {
			text = strconv.Itoa(response.StatusCode)
		}
		summaries = append(summaries, text)
	}
	return summaries
}

func rawGET(path string) string { return "GET /function/app" + path + " HTTP/1.1\r\nHost: e\r\n\r\n" }

func TestRequestInBodyIsNotSmuggled(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	e := startDefaultEdge(t, true, backend.address)
	smuggledRequest := rawGET("/smuggled")
	e.sendAll(t, fmt.Sprintf("POST /function/app/a HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s",
		len(smuggledRequest), smuggledRequest), rawGET("/b"))
	if requests := backend.takeRequests(); len(requests) != 2 || !strings.Contains(requests[0], "POST /a ") ||
		!strings.Contains(requests[1], "GET /b ") {
		t.Errorf("the function has seen %q", requests)
	}
}

func TestFastPathProtectsEverySpellingOfPrivatePath(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	e := startDefaultEdge(t, true, backend.address)
	for _, path := range []string{
		"/private", "/Private/x", "//private", "/%70rivate", "/a/../private", "/a/%2e%2e/private", "/./private",
		"/%2Fprivate", "/private?a", "/private;a",
	} {
		want := []string{"200 ok", "404"}
		if got := e.sendAll(t, rawGET("/public"), rawGET(path)); !slices.Equal(got, want) {
			t.Errorf("responses to GET /public and GET %s = %q, want %q", path, got, want)
		}
	}
}

func TestEachRequestOnConnectionIsAuthorizedSeparately(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	privateRequest := rawGET("/private")
	for _, useFastPath := range []bool{true, false} {
		e := startDefaultEdge(t, useFastPath, backend.address)
		got := e.sendAllFrom(t, internalCaller, privateRequest, privateRequest,
			strings.Replace(privateRequest, "Host: e", "Host: e.example.com", 1), privateRequest,
			strings.Replace(privateRequest, "\r\n\r\n", "\r\nOrigin: http://e\r\n\r\n", 1), privateRequest)
		if !slices.Equal(got, []string{"200 ok", "200 ok", "404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, an internal caller, another host name and a page: %q", useFastPath, got)
		}
		forwardedRequest := strings.Replace(privateRequest, "\r\n\r\n", "\r\nX-Forwarded-For: 192.0.2.4\r\n\r\n", 1)
		got = e.sendAllFrom(t, trustedProxy, privateRequest, forwardedRequest, privateRequest, forwardedRequest)
		if !slices.Equal(got, []string{"404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, a proxy, and an internal caller behind it: %q", useFastPath, got)
		}
	}
}

func TestFastPathDoesNotCallDrainedReplica(t *testing.T) {
	t.Parallel()
	draining, remaining := startRecordingReplica(t), startRecordingReplica(t)
	e := startDefaultEdge(t, true, draining.address, remaining.address)
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					e.sendAll(t, slices.Repeat([]string{rawGET("/x")}, 20)...)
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
		return f.DrainingReplicas()[0].GetOpen() == 0
	})
	draining.takeRequests() // from now on, the replica could be stopped
	remaining.takeRequests()
	calls := 0
	testkit.Eventually(t, 20*time.Second, "the other replica gets 100 calls", func() bool {
		calls += len(remaining.takeRequests())
		return calls >= 100
	})
	if lateRequests := draining.takeRequests(); len(lateRequests) > 0 {
		t.Errorf("%d calls came after the edge had reported that none is open", len(lateRequests))
	}
	close(stop)
	callers.Wait()
}

func TestFastPathDiscardsLeftoversOfInvalidResponse(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	e := startDefaultEdge(t, true, backend.address)
	for path, want := range map[string]string{
		"/too-long": "200 hi", "/broken": "an incomplete response", "/nonsense": "502",
	} {
		for range 5 {
			if got := e.sendAll(t, rawGET("/x"), rawGET(path)); got[1] != want {
				t.Errorf("%s: %q, want %s", path, got, want)
			}
			if got := e.sendAll(t, rawGET("/x"), rawGET("/x")); !slices.Equal(got, []string{"200 ok", "200 ok"}) {
				t.Errorf("behind %s: %q", path, got)
			}
		}
	}
}
