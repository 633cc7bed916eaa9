package busclient

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nkeys"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func connect(t *testing.T, s *fakeServer) *Bus {
	t.Helper()
	b, err := Connect(t.Context(), Options{
		URLs: []string{"nats://" + s.addr},
		Name: t.Name(),
		Role: "edge",
		Log:  slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func wakeMessage(name string) *wire.Wake { return &wire.Wake{Functions: []string{name}} }

func decodeWake(t *testing.T, msg []byte) string {
	t.Helper()
	var w wire.Wake
	if err := proto.Unmarshal(msg, &w); err != nil || len(w.Functions) != 1 {
		t.Fatalf("message %x: %v", msg, err)
	}
	return w.Functions[0]
}

func TestMessagesArriveInOrder(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		publisher, subscriber := connect(t, s), connect(t, s)
		got := make(chan string, 100)
		stop, err := subscriber.Subscribe(wire.SubjectWake, func(msg []byte, _ string) { got <- decodeWake(t, msg) })
		if err != nil {
			t.Fatal(err)
		}
		if err := subscriber.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			if err := publisher.Publish(wire.SubjectWake, wakeMessage(strings.Repeat("f", i+1))); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 100 {
			if f := <-got; len(f) != i+1 {
				t.Fatalf("length of the name in message %d = %d, want %d", i, len(f), i+1)
			}
		}
		stop()
	})
}

func TestPublishRejectsOversizedMessage(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		b := connect(t, startServer(t))
		if err := b.Publish(wire.SubjectWake, wakeMessage(strings.Repeat("f", wire.MaxBusMessage))); !errors.Is(err,
			ErrTooLarge) {
			t.Errorf("Publish() of an oversized message = %v, want ErrTooLarge", err)
		}
	})
}

func TestRepliesUseRoleInbox(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		requester := connect(t, s)
		if _, err := requester.Request(t.Context(), wire.SubjectExplain, wakeMessage("f")); !errors.Is(err, ErrNoResponders) {
			t.Errorf("without a subscriber: %v", err)
		}
		if replies, err := requester.RequestMany(t.Context(), wire.SubjectDigestRequest, wakeMessage("f"),
			time.Minute); len(replies) != 0 || err != nil {
			t.Errorf("without a subscriber: %v, %v", replies, err)
		}
		for range 3 {
			b := connect(t, s)
			for _, subject := range []string{wire.SubjectExplain, wire.SubjectDigestRequest} {
				if _, err := b.Subscribe(subject, func(msg []byte, reply string) {
					if !strings.HasPrefix(reply, "_INBOX.edge.") {
						t.Errorf("reply subject %q", reply)
					}
					_ = b.Respond(reply, wakeMessage(decodeWake(t, msg)+"!"))
				}); err != nil {
					t.Fatal(err)
				}
			}
			if err := b.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		reply, err := requester.Request(t.Context(), wire.SubjectExplain, wakeMessage("f"))
		if err != nil {
			t.Fatalf("Request() with three subscribers: %v", err)
		}
		if got, want := decodeWake(t, reply), "f!"; got != want {
			t.Errorf("reply to Request() = %q, want %q", got, want)
		}
		const window = 100 * time.Millisecond
		startedAt := time.Now()
		replies, err := requester.RequestMany(t.Context(), wire.SubjectDigestRequest, wakeMessage("f"), window)
		if elapsed := time.Since(startedAt); err != nil || len(replies) != 3 || elapsed != window {
			t.Errorf("%d replies in %v, %v; want 3 in %v", len(replies), elapsed, err, window)
		}
	})
}

func TestDisconnectedBusFailsFastAndReconnects(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		b := connect(t, s)
		got := make(chan string, 10)
		if _, err := b.Subscribe(wire.SubjectWake, func(msg []byte, _ string) { got <- decodeWake(t, msg) }); err != nil {
			t.Fatal(err)
		}
		if err := b.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		reconnected := make(chan struct{}, 10)
		b.OnReconnect(func() { reconnected <- struct{}{} })
		removedHookCalls := make(chan struct{}, 10)
		b.OnReconnect(func() { removedHookCalls <- struct{}{} })() // registered and removed at once
		s.stop()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		testkit.Eventually(t, 20*time.Second, "the disconnect is noticed", func() bool { return !b.Connected() })
		if err := b.Publish(wire.SubjectWake, wakeMessage("late")); !errors.Is(err, ErrDisconnected) {
			t.Errorf("Publish while disconnected: %v", err)
		}
		if err := b.Flush(ctx); !errors.Is(err, ErrDisconnected) {
			t.Errorf("Flush while disconnected: %v", err)
		}
		if _, err := b.Request(ctx, wire.SubjectExplain, wakeMessage("f")); !errors.Is(err, ErrDisconnected) {
			t.Errorf("Request while disconnected: %v", err)
		}
		s.start(t)
		select {
		case <-reconnected:
		case <-ctx.Done():
			t.Fatal("did not reconnect")
		}
		if len(removedHookCalls) != 0 {
			t.Error("a removed hook was called")
		}
		if err := b.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		if err := b.Publish(wire.SubjectWake, wakeMessage("now")); err != nil {
			t.Fatal(err)
		}
		if f := <-got; f != "now" {
			t.Errorf("got %q: a message published while disconnected must be dropped", f)
		}
	})
}

// The NATS library holds its lock while it dials and performs the handshake. A call that waits for that lock stops
// virtual time, so the handshake never times out and the test hangs.
func TestUnresponsiveServerDoesNotBlockCallers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		b := connect(t, s)
		var stops []func()
		for range 10 {
			stop, err := b.Subscribe(wire.SubjectWake, func([]byte, string) {})
			if err != nil {
				t.Fatal(err)
			}
			stops = append(stops, stop)
		}
		s.stop()
		testkit.Eventually(t, time.Second, "the disconnect is noticed", func() bool { return !b.Connected() })
		silent, err := socket.Listen(t.Context(), s.addr) // accepts connections but never responds
		if err != nil {
			t.Fatal(err)
		}
		conn, err := silent.Accept() // the library now holds its lock, waiting for the greeting
		if err != nil {
			t.Fatal(err)
		}
		_ = silent.Close()
		defer conn.Close() // releases the lock
		startedAt := time.Now()
		if err := b.Publish(wire.SubjectWake, wakeMessage("f")); !errors.Is(err, ErrDisconnected) {
			t.Errorf("Publish while disconnected: %v", err)
		}
		for _, stop := range stops {
			stop()
		}
		b.Close()
		if elapsed := time.Since(startedAt); elapsed != 0 {
			t.Errorf("unsubscribing and closing took %v while disconnected", elapsed)
		}
	})
}

func TestConnectBeforeServerStarts(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		s.stop()
		b := connect(t, s)
		reconnected := make(chan struct{}, 10)
		b.OnReconnect(func() { reconnected <- struct{}{} })
		got := make(chan string, 1)
		if _, err := b.Subscribe(wire.SubjectWake, func(msg []byte, _ string) { got <- decodeWake(t, msg) }); err != nil {
			t.Fatal(err)
		}
		s.start(t)
		<-reconnected
		if err := b.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := b.Publish(wire.SubjectWake, wakeMessage("f")); err != nil {
			t.Fatal(err)
		}
		if f := <-got; f != "f" {
			t.Errorf("function in the received wake = %q, want %q", f, "f")
		}
	})
}

func TestSeedsAreReadOnceAndTrimmed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		key, _ := nkeys.CreateUser()
		seed, _ := key.Seed()
		dir := t.TempDir()
		good, bad := filepath.Join(dir, "bus-edge.seed"), filepath.Join(dir, "bad.seed")
		_ = os.WriteFile(good, append(seed, '\n'), 0o600)
		_ = os.WriteFile(bad, []byte("hello"), 0o600)
		for file, wantOK := range map[string]bool{good: true, bad: false, filepath.Join(dir, "none"): false} {
			b, err := Connect(t.Context(), Options{
				URLs:     []string{"nats://" + s.addr},
				SeedFile: file,
				Log:      slog.New(slog.DiscardHandler),
			})
			if (err == nil) != wantOK {
				t.Errorf("Connect() with the seed file %s = %v, want success: %t", file, err, wantOK)
			}
			if b != nil {
				b.Close()
			}
		}
		if _, err := Connect(t.Context(), Options{Log: slog.New(slog.DiscardHandler)}); err == nil {
			t.Error("Connect without an address succeeded")
		}
	})
}

func TestConcurrentRequestsToManyShareOneSubscription(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		s := startServer(t)
		b := connect(t, s)
		_, err := b.Subscribe(wire.SubjectAttempts, func(_ []byte, reply string) { _ = b.Respond(reply, wakeMessage("f")) })
		if err != nil {
			t.Fatal(err)
		}
		var requests sync.WaitGroup
		for range 100 {
			requests.Go(func() {
				replies, err := b.RequestMany(t.Context(), wire.SubjectAttempts, wakeMessage("f"), time.Second)
				if len(replies) != 1 || err != nil {
					t.Errorf("RequestMany() = %d replies, %v; want 1", len(replies), err)
				}
			})
		}
		time.Sleep(time.Second / 2)
		if got := b.conn.NumSubscriptions(); got != 2 {
			t.Errorf("%d subscriptions during 100 requests, want 2: the server allows 64", got)
		}
		requests.Wait()
	})
}

func TestSwitchServerNeedsAnotherServer(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		first := startServer(t)
		if connect(t, first).SwitchServer() {
			t.Error("SwitchServer() with one server = true, want false")
		}
		urls := []string{"nats://" + first.addr, "nats://" + startServer(t).addr}
		b, err := Connect(t.Context(), Options{URLs: urls, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		before := b.conn.ConnectedUrl()
		if !b.SwitchServer() {
			t.Error("SwitchServer() with two servers = false, want true")
		}
		time.Sleep(time.Second)
		if got := b.conn.ConnectedUrl(); got == before || got == "" {
			t.Errorf("connected to %q after the switch, want the other of %q", got, urls)
		}
	})
}

// logLines is a log destination that passes on each line.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestFailedConnectionsAreLoggedAtALimitedRate(t *testing.T) {
	for want, greeting := range map[string]string{
		"refused":                 "", // nothing listens
		"INFO not received":       "HTTP/1.1 400 Bad Request\r\n",
		"Authorization Violation": "INFO {}\r\n-ERR 'Authorization Violation'\r\n",
	} {
		t.Run(want, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
				if greeting == "" {
					listener.Close()
				}
				go func() {
					for {
						conn, err := listener.Accept()
						if err != nil {
							return
						}
						_, _ = io.WriteString(conn, greeting)
						_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
						_, _ = io.Copy(io.Discard, conn)
						conn.Close()
					}
				}()
				lines := make(logLines, 1000)
				b, err := Connect(t.Context(), Options{
					URLs: []string{"nats://" + listener.Addr().String()},
					Log:  slog.New(slog.NewTextHandler(lines, nil)),
				})
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(55 * time.Second)
				listener.Close()
				time.Sleep(time.Second) // Close would wait for the library's lock during a handshake, and stop the clock
				b.Close()
				<-b.Closed()
				if len(lines) != 2 {
					t.Fatalf("%d log lines in 56 s, want 2", len(lines))
				}
				if line := <-lines; !strings.Contains(strings.ToLower(line), strings.ToLower(want)) {
					t.Errorf("log line = %q, want %q in it", line, want)
				}
			})
		})
	}
}
