package call_test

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

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ask sends requests one after the other on one connection, from an address that is nobody's in particular, and gives their answers.
func (e *edge) ask(t *testing.T, requests ...string) (all []string) {
	t.Helper()
	return e.askFrom(t, 2, requests...)
}

// askFrom does so from 127.0.0.n. The third of these is a trusted proxy, and the fourth is an internal caller.
func (e *edge) askFrom(t *testing.T, n byte, requests ...string) (all []string) {
	t.Helper()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
	c, err := from.DialContext(t.Context(), "tcp", e.address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	for in := bufio.NewReader(c); len(requests) > 0; requests = requests[1:] {
		if _, err := io.WriteString(c, requests[0]); err != nil {
			return append(all, "the connection has ended")
		}
		answer, err := http.ReadResponse(in, nil)
		if err != nil {
			return append(all, "the connection has ended")
		}
		body, err := io.ReadAll(answer.Body)
		text := fmt.Sprint(answer.StatusCode, " ", string(body))
		if err != nil {
			text = "a broken answer"
		}
		if answer.StatusCode >= 400 {
			text = strconv.Itoa(answer.StatusCode)
		}
		all = append(all, text)
	}
	return all
}

func get(path string) string { return "GET /function/app" + path + " HTTP/1.1\r\nHost: e\r\n\r\n" }

func TestARequestInABodyIsNoRequest(t *testing.T) {
	t.Parallel()
	saw := newRecorder(t)
	e := newEdge(t, true, saw.address)
	inner := get("/smuggled")
	e.ask(t, fmt.Sprintf("POST /function/app/a HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s", len(inner), inner), get("/b"))
	if all := saw.taken(); len(all) != 2 || !strings.Contains(all[0], "POST /a ") || !strings.Contains(all[1], "GET /b ") {
		t.Errorf("the function has seen %q", all)
	}
}

func TestNoSpellingOfAPrivatePathIsPublicInTheFastLane(t *testing.T) {
	t.Parallel()
	saw := newRecorder(t)
	e := newEdge(t, true, saw.address)
	for _, path := range []string{"/private", "/Private/x", "//private", "/%70rivate", "/a/../private", "/a/%2e%2e/private", "/./private", "/%2Fprivate", "/private?a", "/private;a"} {
		if got := e.ask(t, get("/public"), get(path)); !slices.Equal(got, []string{"200 ok", "404"}) {
			t.Errorf("%s: %q", path, got)
		}
	}
}

func TestEachRequestOfAConnectionIsJudgedByWhatItSays(t *testing.T) {
	t.Parallel()
	saw := newRecorder(t)
	private := get("/private")
	for _, fast := range []bool{true, false} {
		e := newEdge(t, fast, saw.address)
		got := e.askFrom(t, 4, private, private, strings.Replace(private, "Host: e", "Host: e.example.com", 1), private,
			strings.Replace(private, "\r\n\r\n", "\r\nOrigin: http://e\r\n\r\n", 1), private)
		if !slices.Equal(got, []string{"200 ok", "200 ok", "404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, an internal caller, another host name and a page: %q", fast, got)
		}
		forwarded := strings.Replace(private, "\r\n\r\n", "\r\nX-Forwarded-For: 127.0.0.4\r\n\r\n", 1)
		got = e.askFrom(t, 3, private, forwarded, private, forwarded)
		if !slices.Equal(got, []string{"404", "200 ok", "404", "200 ok"}) {
			t.Errorf("fast %v, a proxy, and an internal caller behind it: %q", fast, got)
		}
	}
}

func TestAReplicaThatDrainsGetsNoCallFromTheFastLane(t *testing.T) {
	t.Parallel()
	goes, stays := newRecorder(t), newRecorder(t)
	e := newEdge(t, true, goes.address, stays.address)
	stop := make(chan struct{})
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					e.ask(t, slices.Repeat([]string{get("/x")}, 20)...)
				}
			}
		})
	}
	for len(goes.taken()) == 0 {
		<-time.After(time.Millisecond)
	}
	f, _ := e.set.Get("app")
	record := proto.Clone(e.record).(*wire.FunctionRecord)
	record.Version.Seq++
	record.Replicas[0].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	e.set.Apply(record, f.Spec())
	for f.Draining()[0].GetOpen() > 0 {
		<-time.After(time.Millisecond)
	}
	goes.taken() // until then it may be called; from now on it may be stopped
	stays.taken()
	for calls := 0; calls < 100; calls += len(stays.taken()) {
		<-time.After(time.Millisecond)
	}
	if late := goes.taken(); len(late) > 0 {
		t.Errorf("%d calls came after the edge had reported that none is open", len(late))
	}
	close(stop)
	callers.Wait()
}

func TestNobodyGetsWhatABrokenAnswerLeavesBehindInTheFastLane(t *testing.T) {
	t.Parallel()
	saw := newRecorder(t)
	e := newEdge(t, true, saw.address)
	for path, want := range map[string]string{"/too-long": "200 hi", "/broken": "a broken answer", "/nonsense": "502"} {
		for range 5 {
			if got := e.ask(t, get("/x"), get(path)); got[1] != want {
				t.Errorf("%s: %q, want %s", path, got, want)
			}
			if got := e.ask(t, get("/x"), get("/x")); !slices.Equal(got, []string{"200 ok", "200 ok"}) {
				t.Errorf("behind %s: %q", path, got)
			}
		}
	}
}
