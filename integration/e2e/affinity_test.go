package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// Concurrent callers with sessions each stay on their own replica, for each type of affinity.
func TestSessionAffinityKeepsCallersOnOneReplica(t *testing.T) {
	threeReplicas := func(affinity string) map[string]string {
		return map[string]string{"SessionAffinity": affinity, "ReplicasAtStart": "3", "ReplicasMin": "3"}
	}
	runOnSharedCluster(t, []Function{
		{name: "bycookie", annotations: threeReplicas("cookie")}, {name: "byclient", annotations: threeReplicas("client")}, {name: "byheader", annotations: threeReplicas("header:X-Session")},
	}, func(c *cluster.Cluster, _ Records) {
		for _, name := range []string{"bycookie", "byclient", "byheader"} {
			waitForReadyReplicas(c, name, 3)
			var callers sync.WaitGroup
			var mu sync.Mutex
			used := map[string]bool{}
			for i := range 20 {
				callers.Go(func() {
					v := newSessionClient(i)
					if err := v.callSameReplica(t.Context(), 10, c.URL(0)+"/function/"+name+"/x"); err != nil {
						t.Errorf("%s: %v", name, err)
					}
					mu.Lock()
					defer mu.Unlock()
					used[v.replica] = true
				})
			}
			callers.Wait()
			if len(used) < 2 {
				t.Errorf("%s: all callers are at %v", name, used)
			}
		}
	})
}

// sessionClient is a caller that keeps a session.
type sessionClient struct {
	client        *http.Client
	sessionHeader string // the X-Session value to send
	replica       string // the replica that holds the session; empty at first
	moves         int
}

// newSessionClient returns a client with its own loopback source address and cookie jar.
func newSessionClient(i int) *sessionClient {
	jar, _ := cookiejar.New(nil) // never fails
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, byte(1+i/250), byte(1+i%250))}, Timeout: 10 * time.Second}
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	return &sessionClient{client: &http.Client{Jar: jar, Timeout: 30 * time.Second, Transport: transport}}
}

// callSameReplica makes calls to the urls in turn, and returns an error if one reaches a different replica.
func (v *sessionClient) callSameReplica(ctx context.Context, calls int, urls ...string) error {
	for i := range calls {
		previous := v.replica
		if err := v.call(ctx, urls[i%len(urls)]); err != nil {
			return fmt.Errorf("call %d: %w", i, err)
		}
		if previous != "" && previous != v.replica {
			return fmt.Errorf("call %d is at replica %s, the session at %s", i, v.replica, previous)
		}
	}
	return nil
}

func (v *sessionClient) call(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	if v.sessionHeader != "" {
		request.Header.Set("X-Session", v.sessionHeader)
	}
	resp, err := v.client.Do(request)
	if err != nil {
		return err
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	v.sessionHeader = resp.Header.Get("X-Session")
	replica := resp.Header.Get("X-Replica")
	switch {
	case v.replica != "" && v.replica != replica: // the new replica does not know the session
		v.moves++
	case v.sessionHeader == "":
		return fmt.Errorf("%s, and no session", resp.Status)
	}
	v.replica = replica
	return nil
}
