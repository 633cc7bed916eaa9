package synccall_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// sessionFixture is an edge with two replicas, and a caller that has a session on one of them.
type sessionFixture struct {
	t        *testing.T
	edge     *edgetest.Edge
	function *replica.Function
	spec     *function.Specification
	session  http.Header
	owner    string        // the replica that has the session
	arrived  chan struct{} // a request for /slow has reached a replica
	release  chan struct{} // lets it finish
}

func newSessionFixture(t *testing.T, affinity string, fastPath bool) *sessionFixture {
	t.Helper()
	s := &sessionFixture{
		t:       t,
		spec:    &function.Specification{SessionAffinity: affinity, NumberParallelRequestPerPod: 10},
		arrived: make(chan struct{}, 1),
		release: make(chan struct{}),
	}
	var addresses []string
	for i := range 2 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				s.arrived <- struct{}{}
				select {
				case <-s.release:
				case <-t.Context().Done():
				}
			}
			w.Header().Set("X-Session", "id")
			fmt.Fprint(w, "app-", i)
		}))
		t.Cleanup(server.Close)
		addresses = append(addresses, server.Listener.Addr().String())
	}
	s.edge = edgetest.Start(t, edgetest.Config{FastPath: fastPath}, addresses...)
	s.edge.Functions.Apply(s.edge.Record, s.spec)
	s.function, _ = s.edge.Functions.Get("app")
	var header http.Header
	s.owner, header = s.call(http.MethodGet, "/")
	s.session = http.Header{"X-Session": header["X-Session"]}
	for _, cookie := range (&http.Response{Header: header}).Cookies() {
		s.session.Set("Cookie", cookie.Name+"="+cookie.Value)
	}
	return s
}

// call sends a request of the session, and returns the replica that responded. fields alternates names and values.
func (s *sessionFixture) call(method, path string, fields ...string) (responder string, header http.Header) {
	request, _ := http.NewRequest(method, "http://"+s.edge.Addr+"/function/app"+path, nil)
	if s.session != nil {
		request.Header = s.session.Clone()
	}
	for i := 0; i < len(fields); i += 2 {
		request.Header.Set(fields[i], fields[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.t.Error(err)
		return "", nil
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body), response.Header
}

// drainOwner publishes the session's replica as draining.
func (s *sessionFixture) drainOwner(keepsSessions bool) {
	record := proto.CloneOf(s.edge.Record)
	for _, r := range record.GetReplicas() {
		if r.GetName() == s.owner {
			r.State = wire.ReplicaState_REPLICA_STATE_DRAINING
			r.KeepsSessions = keepsSessions
		}
	}
	s.edge.Functions.Apply(record, s.spec)
}

func (s *sessionFixture) awaitReport(open, admitted uint32) {
	s.t.Helper()
	testkit.Eventually(s.t, 10*time.Second, fmt.Sprintf("%d open calls, %d admitted", open, admitted), func() bool {
		report := s.function.DrainingReplicas()[0]
		return report.GetOpen() == open && report.GetAdmitted() == admitted
	})
}

func TestDrainingReplicaKeepsItsSessions(t *testing.T) {
	t.Parallel()
	for _, affinity := range []string{"cookie", "header:X-Session", "client"} {
		for _, fastPath := range []bool{false, true} {
			t.Run(fmt.Sprint(affinity, "/fastPath=", fastPath), func(t *testing.T) {
				t.Parallel()
				s := newSessionFixture(t, affinity, fastPath)
				s.drainOwner(true)
				for _, c := range []struct {
					method     string
					fields     []string
					isAdmitted bool
				}{
					{http.MethodGet, nil, true},
					{http.MethodPost, []string{"Accept", "application/json, text/event-stream"}, true},
					{http.MethodGet, []string{"Accept", "Text/Event-Stream"}, false},
					{http.MethodGet, []string{"Connection", "Upgrade", "Upgrade", "websocket"}, false},
					{http.MethodPost, []string{"Mcp-Method", "subscriptions/listen"}, false},
					{http.MethodGet, []string{"Cookie", "", "X-Session", ""}, affinity == "client"},
				} {
					if responder, _ := s.call(c.method, "/", c.fields...); (responder == s.owner) != c.isAdmitted {
						t.Errorf("%s %q went to %s, and %s is draining", c.method, c.fields, responder, s.owner)
					}
				}

				slowResponder := make(chan string, 1)
				go func() {
					responder, _ := s.call(http.MethodPost, "/slow")
					slowResponder <- responder
				}()
				<-s.arrived
				s.drainOwner(false)
				if responder, _ := s.call(http.MethodGet, "/"); responder == s.owner {
					t.Error("a request was admitted after the sessions had ended")
				}
				s.awaitReport(1, 1)
				close(s.release)
				if responder := <-slowResponder; responder != s.owner {
					t.Errorf("the admitted request got %q, want %s", responder, s.owner)
				}
				s.awaitReport(0, 0)
			})
		}
	}
}
