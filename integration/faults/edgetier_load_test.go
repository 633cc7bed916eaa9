package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// tallyAnnotations configure the function "tally" for a tierLoad.
const tallyAnnotations = `{SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1", SlimFaas/SubscribeEvents: news, ` +
	`SlimFaas/Host: tally.test}`

const tierWebSockets = 8

// tierLoad sends every kind of call through a load balancer. No client repeats a call that may have arrived.
type tierLoad struct {
	t       *testing.T
	address string
	ctx     context.Context // ends the load, but no call in progress
	stop    context.CancelFunc
	clients sync.WaitGroup

	posts, grpcCalls, asyncCalls, events atomic.Int64 // successful ones
	openSockets, restartedSockets        atomic.Int64
}

func startTierLoad(t *testing.T, address string) *tierLoad {
	l := &tierLoad{t: t, address: address}
	l.ctx, l.stop = context.WithCancel(t.Context())
	l.await("the function responds", func() error { _, err := l.deliveries(); return err })
	for i := range 100 {
		size := 100
		if i%10 == 0 {
			size = 8 << 10 // too large for the fast path
		}
		l.keepPosting(&l.posts, size, func() string { return "/function/tally/" })
	}
	l.keepPosting(&l.asyncCalls, 1, func() string {
		return fmt.Sprint("/async-function/tally/count/call", l.asyncCalls.Load())
	})
	l.keepPosting(&l.events, 1, func() string { return fmt.Sprint("/publish-event/news/count/event", l.events.Load()) })
	for range 4 {
		l.keepCallingGRPC()
	}
	for range tierWebSockets {
		l.repeat("a WebSocket", new(atomic.Int64), l.chat)
	}
	t.Cleanup(l.clients.Wait)
	return l
}

func (l *tierLoad) await(description string, check func() error) {
	l.t.Helper()
	if err := testkit.Poll(l.t.Context(), 2*testkit.Deadline, 200*time.Millisecond, check); err != nil {
		l.t.Fatalf("waiting until %s: %v", description, err)
	}
}

// repeat starts a client that makes one call after another, until the load ends or a call fails.
func (l *tierLoad) repeat(description string, succeeded *atomic.Int64, call func() error) {
	l.clients.Go(func() {
		for notify.Sleep(l.ctx, rand.N(400*time.Millisecond)) {
			if err := call(); err != nil {
				l.t.Errorf("%s failed at %s: %v", description, time.Now().Format(time.StampMilli), err)
				return
			}
			succeeded.Add(1)
		}
	})
}

func (l *tierLoad) keepPosting(succeeded *atomic.Int64, size int, path func() string) {
	client := &http.Client{Transport: &http.Transport{}, Timeout: testkit.Deadline}
	l.t.Cleanup(client.CloseIdleConnections)
	l.repeat("a POST", succeeded, func() error {
		resp, err := client.Post("http://"+l.address+path(), "text/plain", strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("%s: %s %s", path(), resp.Status, body)
		}
		return err
	})
}

func (l *tierLoad) keepCallingGRPC() {
	conn, err := grpc.NewClient("passthrough:///"+l.address, grpc.WithAuthority("tally.test"), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	harness.Must(l.t, err)
	l.t.Cleanup(func() { _ = conn.Close() })
	l.repeat("a gRPC call", &l.grpcCalls, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), testkit.Deadline)
		defer cancel()
		_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		return err
	})
}

// chat exchanges messages until the load ends or the WebSocket is closed with 1012.
func (l *tierLoad) chat() error {
	dialer := websocket.Dialer{HandshakeTimeout: testkit.Deadline}
	socket, resp, err := dialer.Dial("ws://"+l.address+"/function/tally/socket", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	defer socket.Close()
	l.openSockets.Add(1)
	defer l.openSockets.Add(-1)
	for err == nil && notify.Sleep(l.ctx, 100*time.Millisecond) {
		_ = socket.WriteMessage(websocket.TextMessage, []byte("hello")) // the read tells why this has failed
		_ = socket.SetReadDeadline(time.Now().Add(testkit.Deadline))
		_, _, err = socket.ReadMessage()
	}
	if websocket.IsCloseError(err, websocket.CloseServiceRestart) {
		l.restartedSockets.Add(1)
		return nil
	}
	return err
}

// awaitClients waits until all WebSockets are connected, and each kind of call has succeeded again.
func (l *tierLoad) awaitClients() {
	for counter, more := range map[*atomic.Int64]int64{&l.posts: 100, &l.grpcCalls: 4, &l.asyncCalls: 1, &l.events: 1} {
		want := counter.Load() + more
		l.await("all clients are served", func() error {
			if !l.t.Failed() && (counter.Load() < want || l.openSockets.Load() < tierWebSockets) {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
}

// deliveries returns how often each async call and event has arrived.
func (l *tierLoad) deliveries() (counts map[string]int, err error) {
	body, err := fetchOnNewConn("http://" + l.address + "/function/tally/counts")
	if err == nil {
		err = json.Unmarshal(body, &counts)
	}
	return counts, err
}

func fetchOnNewConn(url string) ([]byte, error) {
	client := *cluster.Client
	client.Transport = &http.Transport{DisableKeepAlives: true}
	resp, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// stopAndVerify ends the load, and checks that every async call and event has arrived.
func (l *tierLoad) stopAndVerify() {
	l.stop()
	l.clients.Wait()
	l.await("all async calls and events have arrived", func() error {
		counts, err := l.deliveries()
		if want := int(l.asyncCalls.Load() + l.events.Load()); err == nil && len(counts) < want {
			return fmt.Errorf("%d of %d", len(counts), want)
		}
		return err
	})
	l.t.Logf("figure %d POSTs, %d gRPC calls, %d async calls, %d events, %d WebSockets closed with 1012",
		l.posts.Load(), l.grpcCalls.Load(), l.asyncCalls.Load(), l.events.Load(), l.restartedSockets.Load())
}
