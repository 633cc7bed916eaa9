package faults

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// silentWebSocket is an upgraded connection to a recorder, on which nothing is sent.
type silentWebSocket struct {
	conn    net.Conn
	replica string // the replica's index
}

func openSilentWebSocket(t *testing.T, c *cluster.Cluster, edgeIndex int, function string) silentWebSocket {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(c.URL(edgeIndex), "http://"))
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.SetDeadline(time.Now().Add(testkit.Timeout(90*time.Second))))
	fmt.Fprintf(conn, "GET /function/%s/socket HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		function)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	harness.Must(t, err)
	harness.Must(t, harness.CheckStatus(response.StatusCode, http.StatusSwitchingProtocols, nil, nil))
	return silentWebSocket{conn, response.Header.Get("X-Replica")}
}

func (s silentWebSocket) awaitClose(t *testing.T) {
	t.Helper()
	if _, err := io.Copy(io.Discard, s.conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the WebSocket stays open")
	}
}

// expectStopsWithoutWebSockets waits until count replicas have got their stop signal, and checks that none of them
// had an open WebSocket at that moment. It returns their records of the signal.
func expectStopsWithoutWebSockets(
	t *testing.T, c *cluster.Cluster, records harness.Records, function string, count int,
) (signals []harness.Record) {
	t.Helper()
	c.Eventually(90*time.Second, "the stop signals of "+function, func() error {
		signals = slices.DeleteFunc(records.All(t, function), func(r harness.Record) bool { return r.Phase != "term" })
		if len(signals) < count {
			return fmt.Errorf("%d of %d", len(signals), count)
		}
		return nil
	})
	for _, signal := range signals {
		if signal.OpenWebSockets > 0 {
			t.Errorf("replica %s got its stop signal with %d open WebSockets", signal.Replica, signal.OpenWebSockets)
		}
	}
	return signals
}

// An open WebSocket holds up no stop for ever, and is closed before its replica gets the signal.
func TestWebSocketsCloseBeforeEveryStop(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	group := map[string]string{"ExclusiveGroup": "gpu0", "ExclusiveMinStay": "1s", "ExclusiveMaxWait": "1s"}
	cases := []struct {
		function     string
		annotations  map[string]string
		replicas     int
		method, path string // the request that causes the stop, if one is needed
	}{
		{"sleep", map[string]string{"TimeoutSecondBeforeSetReplicasMin": "5", "StreamIdleTimeout": "1s"}, 1, "", ""},
		{"restart", nil, 1, "POST", "/restart/restart"},
		{"rolling", map[string]string{"ReplicasAtStart": "2"}, 2, "POST", "/restart/rolling"},
		{"pause", nil, 1, "PUT", "/pause/pause"},
		{"holder", group, 1, "GET", "/function/waiter/"},
	}
	functions := []harness.Function{{Name: "waiter", Annotations: group}, {Name: "edge"}, {
		Name: "autoscaled", Env: map[string]string{"RECORD_END": "1"}, Annotations: map[string]string{
			"Scale": `{"ReplicaMax":2,"Target":{"Concurrency":100},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":1}}}`,
		},
	}}
	for _, c := range cases {
		functions = append(functions, harness.Function{
			Name:        c.function,
			Annotations: c.annotations,
			Env:         map[string]string{"RECORD_END": "1"},
		})
	}
	stack := cluster.Start(t, cluster.Options{
		Edges:     2,
		Queues:    1,
		Functions: records.FunctionsYAML(functions...),
		Env:       []string{"SCALER_IDLE_DRAIN_TIMEOUT=1s", "SCALER_DRAIN_TIMEOUT=2s", "EDGE_DRAIN=1s"},
	})
	t.Run("replicas", func(t *testing.T) { // returns when its parallel subtests have finished
		for _, c := range cases {
			t.Run(c.function, func(t *testing.T) {
				t.Parallel()
				stack := stack.With(t)
				sockets := openWebSocketOnEachReplica(t, stack, c.function, c.replicas)
				if c.method != "" {
					requestStop(t, stack, c.method, c.path)
				}
				expectStopsWithoutWebSockets(t, stack, records, c.function, c.replicas)
				for _, socket := range sockets {
					socket.awaitClose(t)
				}
			})
		}
		t.Run("autoscaling", func(t *testing.T) {
			t.Parallel()
			testAutoscalerClosesWebSocketAndAwaitsRequest(t, stack.With(t), records)
		})
	})
	t.Run("edge shutdown", func(t *testing.T) {
		socket := openSilentWebSocket(t, stack, 1, "edge")
		stack.Signal("edge-1", syscall.SIGTERM)
		socket.awaitClose(t)
	})
}

// requestStop sends a request that causes a stop, and repeats it if the scaler is too slow to respond.
func requestStop(t *testing.T, c *cluster.Cluster, method, path string) {
	t.Helper()
	c.Eventually(time.Minute, "the scaler responds", func() error {
		status, body, err := c.Do(0, method, path, nil, nil)
		if strings.Contains(string(body), "Scaler unavailable") {
			return fmt.Errorf("%d %s", status, body)
		}
		if err != nil || status >= 300 {
			t.Fatalf("%s %s = %d %s, %v, want 2xx", method, path, status, body, err)
		}
		return nil
	})
}

// openWebSocketOnEachReplica returns one WebSocket for each of the function's replicas, by replica index.
func openWebSocketOnEachReplica(
	t *testing.T, c *cluster.Cluster, function string, replicas int,
) map[string]silentWebSocket {
	t.Helper()
	sockets := map[string]silentWebSocket{}
	c.Eventually(time.Minute, "each replica has a WebSocket", func() error {
		socket := openSilentWebSocket(t, c, len(sockets)%2, function)
		if _, isDuplicate := sockets[socket.replica]; isDuplicate {
			socket.conn.Close()
		} else {
			sockets[socket.replica] = socket
		}
		if len(sockets) < replicas {
			return fmt.Errorf("%d of %d", len(sockets), replicas)
		}
		return nil
	})
	return sockets
}

// testAutoscalerClosesWebSocketAndAwaitsRequest gives two replicas a WebSocket and an endless response each, and lets
// the autoscaler remove one of them.
func testAutoscalerClosesWebSocketAndAwaitsRequest(t *testing.T, c *cluster.Cluster, records harness.Records) {
	harness.SetScale(t, c, "autoscaled", 2)
	harness.WaitForReadyEverywhere(t, c, "autoscaled", 2)
	closed := make(chan string, 2)
	for replica, socket := range openWebSocketOnEachReplica(t, c, "autoscaled", 2) {
		go func() {
			if _, err := io.Copy(io.Discard, socket.conn); errors.Is(err, os.ErrDeadlineExceeded) {
				replica = ""
			}
			closed <- replica
		}()
	}
	responses := map[string][]*http.Response{}                 // by replica index
	client := http.Client{Transport: cluster.Client.Transport} // without a timeout
	c.Eventually(time.Minute, "each replica has a request", func() error {
		response, err := client.Get(c.URL(0) + "/function/autoscaled/?stream=100000&every=100")
		harness.Must(t, err)
		t.Cleanup(func() { response.Body.Close() })
		requests := records.Requests(t, "autoscaled")
		replica := requests[len(requests)-1].Replica
		responses[replica] = append(responses[replica], response)
		if len(responses) < 2 {
			return errors.New("only one has")
		}
		return nil
	})
	// When this override has expired, the autoscaler decides again.
	status, body, err := c.Do(0, http.MethodPut, "/scale/autoscaled", http.Header{"Content-Type": {"application/json"}},
		[]byte(`{"Replicas": 2, "ForSeconds": 1}`))
	harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
	victim := <-closed
	if victim == "" {
		t.Fatal("the WebSockets hold up the drain")
	}
	harness.Sleep(3 * time.Second) // longer than a stop may wait for the edges
	if signals := expectStopsWithoutWebSockets(t, c, records, "autoscaled", 0); len(signals) > 0 {
		t.Fatalf("replica %s was stopped during a request", signals[0].Replica)
	}
	for _, response := range responses[victim] {
		response.Body.Close()
	}
	expectStopsWithoutWebSockets(t, c, records, "autoscaled", 1)
}
