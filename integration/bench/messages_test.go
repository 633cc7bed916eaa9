//go:build bench

package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const (
	messageSize     = 64
	messageCallers  = 32
	grpcConnections = 8
	// messageTimeout is how long after the end of a measurement an echo may still arrive.
	messageTimeout = 30 * time.Second
)

// The gRPC row uses TLS, because nginx before 1.25 cannot serve HTTP/1.1 and cleartext HTTP/2 on one port.
var messageRows = []trafficRow{
	{"websocket", "WebSocket messages of 64 bytes", "small", 64, "", false, runWebSockets, ratiosByPeer{nginx: 0.8}},
	{"grpc", "TLS, unary gRPC calls of 64 bytes", "small", 64, "", true, runUnaryGRPC, ratiosByPeer{caddy: 1.5}},
}

var errWrongEcho = errors.New("the echo differs from the message")

// TestBenchEdgeMessages compares the edge with other proxies on WebSocket messages and unary gRPC calls. Both ends
// are gorilla/websocket or grpc-go, and one request is a message and its echo.
func TestBenchEdgeMessages(t *testing.T) {
	compareProxies(t, messageRows, startEchoFunction)
}

// startEchoFunction starts the function behind the proxies, and returns its address.
func startEchoFunction(t *testing.T) string {
	addr := "127.0.0.1:" + freePorts(t, 1)[0]
	_, waitUntilReady := startProgram(t, "echo", addr)
	waitUntilReady()
	return addr
}

// runWebSockets loads the target with one WebSocket per caller.
func runWebSockets(t *testing.T, target *proxyTarget, _ trafficRow, duration time.Duration) sample {
	t.Helper()
	conns := make([]*websocket.Conn, messageCallers)
	for i := range conns {
		conn, _, err := (&websocket.Dialer{}).DialContext(t.Context(), "ws://"+target.addr+target.pathPrefix+"socket", nil)
		harness.Must(t, err)
		defer conn.Close()
		harness.Must(t, conn.SetReadDeadline(time.Now().Add(duration+messageTimeout)))
		conns[i] = conn
	}
	return measureEchoes(t, duration, func(caller int, message []byte) ([]byte, error) {
		if err := conns[caller].WriteMessage(websocket.BinaryMessage, message); err != nil {
			return nil, err
		}
		_, echo, err := conns[caller].ReadMessage()
		return echo, err
	})
}

// runUnaryGRPC loads the target with callers that share grpcConnections connections.
func runUnaryGRPC(t *testing.T, target *proxyTarget, _ trafficRow, duration time.Duration) sample {
	t.Helper()
	// A deadline would add a grpc-timeout header and a timer to every call.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(duration+messageTimeout, cancel).Stop()
	method := target.pathPrefix + "bench.Echo/Call"
	conns := make([]*grpc.ClientConn, grpcConnections)
	call := func(caller int, message []byte) ([]byte, error) {
		var echo wrapperspb.BytesValue
		err := conns[caller%len(conns)].Invoke(ctx, method, wrapperspb.Bytes(message), &echo)
		return echo.GetValue(), err
	}
	for i := range conns {
		conn, err := grpc.NewClient(target.addr, grpc.WithNoProxy(),
			grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: target.cert.roots})))
		harness.Must(t, err)
		defer conn.Close()
		conns[i] = conn
		_, err = call(i, nil) // connects
		harness.Must(t, err)
	}
	return measureEchoes(t, duration, call)
}

// measureEchoes lets each caller send one message after another. An error or a wrong echo fails the test.
func measureEchoes(t *testing.T, duration time.Duration, send func(caller int, message []byte) ([]byte, error)) sample {
	t.Helper()
	s := generateLoad(t, messageCallers, 0, duration, func(caller int) (callFunc, func()) {
		return func(_ context.Context, n int) error {
			message := payloadFor(n)[:messageSize]
			echo, err := send(caller, message)
			if err == nil && !bytes.Equal(echo, message) {
				return errWrongEcho
			}
			return err
		}, func() {}
	})
	if s.failedCalls > 0 {
		t.Fatalf("%d calls failed", s.failedCalls)
	}
	return s
}
