package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

const (
	mostReplicas, leastReplicas = 8, 2 // between which the functions of these tests go
	shrinkRules                 = `{"ReplicaMax":8,"Target":{"Concurrency":8},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":3}}}`
)

// TestChaosShrinkingCutsNothing: functions go between 8 and 2 replicas, as their load asks for. No call fails, and no WebSocket breaks.
func TestChaosShrinkingCutsNothing(t *testing.T) {
	inCompany(t)
	nemesis := newNemesis(t)
	rec := newRecords(t)
	rules := map[string]string{"Scale": shrinkRules}
	c := cluster.Start(t, cluster.Options{
		Edges: 2, Queues: 1, Functions: rec.yaml(fn{name: "mixed", annotations: rules}, fn{name: "single", annotations: rules}),
	})
	t.Run("side by side", func(t *testing.T) { // ends before the cluster does
		t.Run("long calls and sockets", func(t *testing.T) {
			t.Parallel()
			shrinkWithLongCalls(t, c.With(t), nemesis)
		})
		t.Run("one very long call", func(t *testing.T) {
			t.Parallel()
			shrinkBesideOneCall(t, c.With(t), nemesis)
		})
	})
	for _, function := range []string{"mixed", "single"} {
		if cut := rec.cut(t, function); len(cut) > 0 {
			t.Errorf("%d calls of %s were cut: %+v", len(cut), function, cut[0])
		}
	}
}

// has waits until a function has so many replicas.
func has(c *cluster.Cluster, function string, right func(n int) bool) {
	c.Eventually(2*time.Minute, "the replicas of "+function, func() error {
		if n := c.Replicas(function); !right(n) {
			x, err := explainScaling(c, 0, function)
			return fmt.Errorf("it has %d: %s, %+v %w", n, x.Reason, x.Scaling, err)
		}
		return nil
	})
}

func exactly(n int) func(int) bool { return func(is int) bool { return is == n } }

func shrinkWithLongCalls(t *testing.T, c *cluster.Cluster, nemesis nemesis) {
	rounds, longest := nemesis.runs(1, 20), 4*time.Second
	if nemesis.full {
		longest = 20 * time.Second
	}
	lasts := func() time.Duration { return longest/4 + rand.N(longest*3/4) }
	short, long, sockets := newCallers(c, 2, "mixed", 500), &callers{}, &callers{}
	long.call = func(caller int) error {
		status, body, err := c.Get(caller%2, fmt.Sprintf("/function/mixed/?ms=%d", lasts().Milliseconds()))
		return wantStatus(status, 200, body, err)
	}
	sockets.call = func(caller int) error { return talk(c.URL(caller%2), "mixed", lasts()) }
	long.are(3)
	sockets.are(3)
	for range rounds {
		short.are(mostReplicas*8 - 6)
		has(c, "mixed", exactly(mostReplicas))
		short.are(4)
		has(c, "mixed", exactly(leastReplicas))
	}
	short.end(t, "short calls")
	long.end(t, "long calls")
	sockets.end(t, "sockets")
}

// shrinkBesideOneCall lets one call last all the time, while the function grows and shrinks. It holds up no other replica.
func shrinkBesideOneCall(t *testing.T, c *cluster.Cluster, nemesis nemesis) {
	lasting := 20 * time.Second
	if nemesis.full {
		lasting = 10 * time.Minute
	}
	short := newCallers(c, 2, "single", 200)
	short.are(mostReplicas * 8)
	has(c, "single", exactly(mostReplicas))
	over, began := make(chan error, 1), time.Now()
	go func() {
		client := http.Client{Transport: cluster.Client.Transport} // cluster.Client itself gives up too early
		answer, err := client.Get(fmt.Sprintf("%s/function/single/?stream=%d&every=1000", c.URL(1), lasting/time.Second))
		if err == nil {
			_, err = io.Copy(io.Discard, answer.Body)
			err = errors.Join(err, answer.Body.Close(), wantStatus(answer.StatusCode, http.StatusOK, nil, nil))
		}
		over <- err
	}()
	var worst time.Duration
	for again := true; again; {
		short.are(12) // with the long one they need two replicas, and each has a call all the time
		worst = max(worst, lateness(c, "single"))
		again = time.Since(began) < lasting-time.Minute
		if again {
			short.are(mostReplicas * 8)
			has(c, "single", exactly(mostReplicas))
		}
	}
	nemesis.atMost(t, "a replica that is not needed, beside a call that lasts", worst, 15*time.Second)
	if err := <-over; err != nil {
		t.Errorf("the long call: %v", err)
	}
	short.end(t, "calls beside the long one")
}

// lateness waits until a function has the fewest replicas. It is the longest time for which there was a replica more than the scaler wanted.
func lateness(c *cluster.Cluster, function string) (worst time.Duration) {
	enough := map[int]time.Time{} // since when the scaler wants no more than so many
	c.Eventually(2*time.Minute, function+" has the fewest replicas", func() error {
		there, now := c.Replicas(function), time.Now()
		x, err := explainScaling(c, 0, function)
		if err != nil {
			return err
		}
		for n := leastReplicas; n < mostReplicas; n++ {
			if x.Scaling.Replicas > n {
				delete(enough, n)
				continue
			}
			if enough[n].IsZero() {
				enough[n] = now
			}
			if there > n {
				worst = max(worst, now.Sub(enough[n]))
			}
		}
		if there != leastReplicas {
			return fmt.Errorf("it has %d: %s, %+v", there, x.Reason, x.Scaling)
		}
		return nil
	})
	return worst
}

// talk opens a WebSocket, and sends and gets something back again and again for a time.
func talk(url, function string, during time.Duration) error {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET /function/%s/socket HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", function)
	from := bufio.NewReader(conn)
	answer, err := http.ReadResponse(from, nil)
	if err != nil {
		return fmt.Errorf("open a socket: %w", err)
	}
	if err := wantStatus(answer.StatusCode, http.StatusSwitchingProtocols, nil, nil); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < during; pace(100 * time.Millisecond) {
		word := "hello"
		if _, err := io.WriteString(conn, word); err != nil {
			return fmt.Errorf("a socket broke after %v: %w", time.Since(began), err)
		}
		if _, err := io.ReadFull(from, make([]byte, len(word))); err != nil {
			return fmt.Errorf("a socket of replica %s broke after %v: %w", answer.Header.Get("X-Replica"), time.Since(began), err)
		}
	}
	return nil
}
