package e2e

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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Concurrent callers with sessions each stay on their own replica, for each type of affinity.
func TestSessionAffinityKeepsCallersOnOneReplica(t *testing.T) {
	threeReplicas := func(affinity string) map[string]string {
		return map[string]string{"SessionAffinity": affinity, "ReplicasAtStart": "3", "ReplicasMin": "3"}
	}
	runOnSharedCluster(t, []harness.Function{
		{Name: "bycookie", Annotations: threeReplicas("cookie")}, {Name: "byclient", Annotations: threeReplicas("client")},
		{Name: "byheader", Annotations: threeReplicas("header:X-Session")},
	}, func(c *cluster.Cluster, _ harness.Records) {
		for _, name := range []string{"bycookie", "byclient", "byheader"} {
			harness.WaitForReadyReplicas(c, name, 3)
			waitForSlowStart(t.Context(), c, name, 3)
			var callers sync.WaitGroup
			var mu sync.Mutex
			usedReplicas := map[string]bool{}
			for i := range 20 {
				callers.Go(func() {
					client := newSessionClient(i)
					if err := client.callSameReplica(t.Context(), 10, c.URL(0)+"/function/"+name+"/x"); err != nil {
						t.Errorf("session %d of %s, which must stay on one replica: %v", i, name, err)
					}
					mu.Lock()
					defer mu.Unlock()
					usedReplicas[client.replica] = true
				})
			}
			callers.Wait()
			if len(usedReplicas) < 2 {
				t.Errorf("%s: all callers are at %v", name, usedReplicas)
			}
		}
	})
}

// waitForSlowStart waits until new callers have reached each of the function's replicas. Until their slow start ends,
// replicas that joined the first one get calls only while that one is busy.
func waitForSlowStart(ctx context.Context, c *cluster.Cluster, function string, replicas int) {
	reached := map[string]bool{}
	callers := 0
	c.Eventually(30*time.Second, "new callers reach every replica of "+function, func() error {
		client := newSessionClient(callers)
		callers++
		if err := client.call(ctx, c.URL(0)+"/function/"+function+"/x"); err != nil {
			return err
		}
		reached[client.replica] = true
		if len(reached) < replicas {
			return fmt.Errorf("reached only %v", reached)
		}
		return nil
	})
}

// sessionClient is a caller that keeps a session.
type sessionClient struct {
	client         *http.Client
	sessionHeader  string // the X-Session value to send
	replica        string // the replica that holds the session; empty at first
	replicaChanges int
}

// newSessionClient returns a client with its own loopback source address and cookie jar.
func newSessionClient(i int) *sessionClient {
	jar, _ := cookiejar.New(nil) // never fails
	dialer := &net.Dialer{
		LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, byte(1+i/250), byte(1+i%250))},
		Timeout:   testkit.Deadline,
	}
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	return &sessionClient{client: &http.Client{Jar: jar, Timeout: testkit.Deadline, Transport: transport}}
}

// callSameReplica makes calls to the urls in turn, and returns an error if one reaches a different replica.
func (c *sessionClient) callSameReplica(ctx context.Context, calls int, urls ...string) error {
	for i := range calls {
		previousReplica := c.replica
		if err := c.call(ctx, urls[i%len(urls)]); err != nil {
			return fmt.Errorf("call %d: %w", i, err)
		}
		if previousReplica != "" && previousReplica != c.replica {
			return fmt.Errorf("call %d is at replica %s, the session at %s", i, c.replica, previousReplica)
		}
	}
	return nil
}

func (c *sessionClient) call(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	if c.sessionHeader != "" {
		request.Header.Set("X-Session", c.sessionHeader)
	}
	resp, err := c.client.Do(request)
	if err != nil {
		return err
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	c.sessionHeader = resp.Header.Get("X-Session")
	replica := resp.Header.Get("X-Replica")
	switch {
	case c.replica != "" && c.replica != replica: // the new replica does not know the session
		c.replicaChanges++
	case c.sessionHeader == "":
		return fmt.Errorf("%s, and no session", resp.Status)
	}
	c.replica = replica
	return nil
}

// A thousand callers with sessions use five replicas through two edges. No caller may switch replicas while
// its replica is ready, and adding a replica may not move a caller that sends a cookie or session header.
func TestChaosSessions(t *testing.T) {
	chaos := harness.NewChaos(t)
	if !chaos.IsFullSize {
		t.Skip("runs with make chaos")
	}
	parallelAfterSharedCluster(t)
	const replicas = 5
	var functions []harness.Function
	affinityByFunction := map[string]string{"bycookie": "cookie", "byclient": "client", "byheader": "header:X-Session"}
	for name, affinity := range affinityByFunction {
		fiveReplicas := map[string]string{"SessionAffinity": affinity, "ReplicasAtStart": "5", "ReplicasMin": "5"}
		functions = append(functions, harness.Function{Name: name, Annotations: fiveReplicas})
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     2,
		Functions: harness.NewRecords(t).FunctionsYAML(functions...),
	})
	for name, affinity := range affinityByFunction {
		harness.WaitForReadyEverywhere(t, c, name, replicas)
		urls := []string{c.URL(0) + "/function/" + name + "/x", c.URL(1) + "/function/" + name + "/x"}
		clients := make([]*sessionClient, chaos.ChooseSize(100, 1000))
		forEachClient := func(visit func(*sessionClient) error) {
			var callers sync.WaitGroup
			for firstIndex := range 32 {
				callers.Go(func() {
					for i := firstIndex; i < len(clients); i += 32 {
						if clients[i] == nil {
							clients[i] = newSessionClient(i)
						}
						if err := visit(clients[i]); err != nil {
							t.Errorf("%s, visitor %d: %v", name, i, err)
						}
					}
				})
			}
			callers.Wait()
		}
		forEachClient(func(client *sessionClient) error { return client.callSameReplica(t.Context(), 6, urls...) })
		harness.SetScale(t, c, name, replicas+1)
		harness.WaitForReadyReplicas(c, name, replicas+1)
		forEachClient(func(client *sessionClient) error { return client.call(t.Context(), urls[0]) })
		movedCount := 0
		for _, client := range clients {
			movedCount += client.replicaChanges
		}
		maxMoved := 0
		if affinity == "client" {
			maxMoved = 2 * len(clients) / (replicas + 1)
		}
		if movedCount > maxMoved {
			t.Errorf("%s: a new replica moved %d of %d callers, at most %d may", name, movedCount, len(clients), maxMoved)
		}
		t.Logf("%s: %d callers, a new replica moved %d", name, len(clients), movedCount)
	}
}
