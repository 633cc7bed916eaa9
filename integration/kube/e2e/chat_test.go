package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// chatInstallation is an installation of its own, with two edges and a short drain timeout, whose function chat has
// three replicas and relays each event to its WebSockets.
type chatInstallation struct {
	t         *testing.T
	namespace string
	edgeAddrs []string
	events    []publishedEvent // by number; complete when publishing has stopped
}

type publishedEvent struct{ startedAt, endedAt time.Time }

// chatConnection is what a client has seen on one WebSocket.
type chatConnection struct {
	openedAt, closedAt time.Time
	received           map[int]bool
}

// TestChatClientsMissNoEvent publishes ten events a second through a rolling restart and a scale-in.
func TestChatClientsMissNoEvent(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	const clients = 30
	chat := installChat(t, "chat")
	stopPublishing := chat.publish()
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	connections := make([][]chatConnection, clients)
	var wg, connected sync.WaitGroup
	for client := range clients {
		connected.Add(1)
		onConnect := sync.OnceFunc(connected.Done)
		wg.Go(func() {
			defer onConnect()
			for ctx.Err() == nil {
				c, err := listenToChat(ctx, chat.edgeAddrs[client%len(chat.edgeAddrs)], onConnect)
				if err != nil {
					if ctx.Err() == nil {
						t.Errorf("client %d cannot connect: %v", client, err)
					}
					return
				}
				connections[client] = append(connections[client], c)
			}
		})
	}
	connected.Wait()
	chat.command("restart", "chat")
	chat.scaleTo(1)
	stopPublishing()
	disconnect()
	wg.Wait()

	var total, received, missed int
	for client := range clients {
		if len(connections[client]) < 2 {
			t.Errorf("client %d had %d connections, want it to reconnect after the restart", client, len(connections[client]))
		}
		for _, c := range connections[client] {
			total++
			received += len(c.received)
			if numbers := chat.missedBy(c); len(numbers) > 0 {
				missed += len(numbers)
				t.Errorf("client %d missed the events %v while it was connected, want none", client, numbers)
			}
		}
	}
	t.Logf("figure chat: %d events, %d connections of %d clients, %d messages received, %d missed",
		len(chat.events), total, clients, received, missed)
}

func installChat(t *testing.T, namespace string) *chatInstallation {
	t.Helper()
	dir := t.TempDir()
	source, err := filepath.Abs("../../../deploy/kubernetes")
	if err == nil {
		source, err = filepath.Rel(dir, source)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "kustomization.yaml"), fmt.Appendf(nil, `namespace: %[1]s
resources: [%[2]s/overlays/single-node]
replicas: [{name: slimfaas-edge, count: 2}]
patches:
  - target: {kind: Service, name: slimfaas-nodeport}
    patch: '{"$patch": "delete", "kind": "any", "metadata": {"name": "any"}}'
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: SCALER_DRAIN_TIMEOUT, value: 5s}}
`, namespace, source), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kubectl(t, "delete", "namespace", "--wait=false", "--ignore-not-found", namespace) })
	kubectl(t, "apply", "-k", dir)
	manifest := strings.NewReplacer("demo-function", "recorder", "periodSeconds: 10", "periodSeconds: 1").
		Replace(functionManifest("Deployment", "chat", "ReplicasMin", "1", "SubscribeEvents", "message"))
	if _, err := tryKubectl(t.Context(), manifest, "apply", "-n", namespace, "-f", "-"); err != nil {
		t.Fatal(err)
	}
	kubectl(t, "rollout", "status", "-n", namespace, "deployment/slimfaas-edge", "--timeout=300s")
	chat := &chatInstallation{t: t, namespace: namespace}
	for _, ip := range edgeIPs(t, namespace) {
		chat.edgeAddrs = append(chat.edgeAddrs, ip+":5000")
	}
	chat.awaitReplicas(1)
	chat.scaleTo(3)
	return chat
}

func (c *chatInstallation) command(args ...string) {
	c.t.Helper()
	kubectl(c.t, append([]string{"exec", "-n", c.namespace, "deploy/slimfaas-edge", "--", "/edge"}, args...)...)
}

func (c *chatInstallation) scaleTo(replicas int) {
	c.t.Helper()
	c.command("scale", "chat", strconv.Itoa(replicas), "--for", "1h") // the default would expire during the test
	c.awaitReplicas(replicas)
}

// awaitReplicas waits until the function has exactly that many pods, and every edge lists them as ready.
func (c *chatInstallation) awaitReplicas(want int) {
	c.t.Helper()
	eventually(c.t, 2*time.Minute, fmt.Sprintf("chat has %d replicas", want), func() error {
		for _, addr := range c.edgeAddrs {
			resp, err := client.Get("http://" + addr + "/status-function/chat")
			if err != nil {
				return err
			}
			var status struct{ NumberReady int }
			err = json.NewDecoder(resp.Body).Decode(&status)
			resp.Body.Close()
			if err != nil || status.NumberReady != want {
				return fmt.Errorf("%s: %s with %d ready replicas (%w)", addr, resp.Status, status.NumberReady, errNotYet)
			}
		}
		pods := strings.Fields(kubectl(c.t, "get", "pods", "-n", c.namespace, "-l", "app=chat", "-o", "name"))
		if len(pods) != want {
			return fmt.Errorf("%w: %v", errNotYet, pods)
		}
		return nil
	})
}

// publish publishes ten events a second, through each edge in turn, until stop is called.
func (c *chatInstallation) publish() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(100 * time.Millisecond)
		defer ticker.Stop()
		for number := 0; ctx.Err() == nil; number++ {
			startedAt := time.Now()
			addr := c.edgeAddrs[number%len(c.edgeAddrs)]
			resp, err := client.Post(fmt.Sprintf("http://%s/publish-event/message/?relay=%d", addr, number), "", nil)
			if err != nil {
				c.t.Errorf("publishing event %d: %v", number, err)
				return
			}
			resp.Body.Close()
			if resp.StatusCode != http.StatusNoContent {
				c.t.Errorf("publishing event %d: %s, want 204", number, resp.Status)
			}
			c.events = append(c.events, publishedEvent{startedAt, time.Now()})
			<-ticker.C
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

// missedBy returns the events that were published while a connection was open, and that it did not get.
func (c *chatInstallation) missedBy(connection chatConnection) (numbers []int) {
	const closeDelay = 250 * time.Millisecond // from the edge's close until the client has noticed it
	for number, event := range c.events {
		wasOpen := event.startedAt.After(connection.openedAt) && event.endedAt.Add(closeDelay).Before(connection.closedAt)
		if wasOpen && !connection.received[number] {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// listenToChat opens a WebSocket, and reads its messages until the edge closes it or ctx ends.
func listenToChat(ctx context.Context, edgeAddr string, onConnect func()) (c chatConnection, err error) {
	conn, err := net.Dial("tcp", edgeAddr)
	if err != nil {
		return c, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	fmt.Fprint(conn, "GET /function/chat/ HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	reader := bufio.NewReader(conn)
	resp, err := http.ReadResponse(reader, nil)
	if err != nil {
		return c, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return c, fmt.Errorf("the upgrade got %s", resp.Status)
	}
	c = chatConnection{openedAt: time.Now(), received: map[int]bool{}}
	onConnect()
	for {
		number, ok := readNumber(reader)
		if !ok {
			c.closedAt = time.Now()
			return c, nil
		}
		c.received[number] = true
	}
}

// readNumber reads a short text message with a number. ok is false for anything else, such as a close frame.
func readNumber(reader io.Reader) (number int, ok bool) {
	const finalTextFrame = 0x81
	var header [2]byte
	if _, err := io.ReadFull(reader, header[:]); err != nil || header[0] != finalTextFrame {
		return 0, false
	}
	text := make([]byte, header[1])
	if _, err := io.ReadFull(reader, text); err != nil {
		return 0, false
	}
	number, err := strconv.Atoi(string(text))
	return number, err == nil
}
