package eventloop_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// eventStream is a chunked response that the event loop is relaying. The test plays both the replica and the
// caller.
type eventStream struct {
	*testEdge
	client  *clientConn
	replica net.Conn
	body    io.Reader
	log     syncBuffer // the access log
}

// startEventStream opens a stream from a function with the given specification.
func startEventStream(t *testing.T, spec function.Specification) *eventStream {
	t.Helper()
	s, replicaConns := &eventStream{}, make(chan net.Conn, 1)
	s.testEdge, s.client = startEdgeWithLoopConn(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.AccessLog = accesslog.New(slog.New(slog.NewTextHandler(&s.log, nil)), 100_000)
	}}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		replicaConns <- c
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
		<-t.Context().Done()
	}))
	s.setFunction("app", spec)
	s.client.send(rawGET("/events"))
	response, err := http.ReadResponse(s.client.reader, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.replica, s.body = <-replicaConns, response.Body
	t.Cleanup(func() { _ = s.replica.Close() })
	return s
}

// relayEvent sends one event, and waits until the caller has it.
func (s *eventStream) relayEvent(t *testing.T) {
	t.Helper()
	_, _ = io.WriteString(s.replica, "5\r\nevent\r\n")
	if got, err := io.ReadAll(io.LimitReader(s.body, 5)); string(got) != "event" {
		t.Fatalf("the caller reads %q, %v", got, err)
	}
}

func (s *eventStream) waitForLogLine(t *testing.T, part string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "the access log has "+part, func() bool {
		return s.log.countOccurrences(part) == 1
	})
}

func TestStreamOutlastsStartOfShutdown(t *testing.T) {
	t.Parallel()
	s := startEventStream(t, function.Specification{})
	s.relayEvent(t)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.Stop()
	}()
	testkit.Eventually(t, 20*time.Second, "the listener closes", func() bool {
		c, err := net.Dial("tcp", s.Addr)
		if err == nil {
			_ = c.Close()
		}
		return err != nil
	})
	s.relayEvent(t)
	if isClosed(stopped) || s.LoadTracker.ActiveCount() != 1 {
		t.Errorf("during the stream: stopped %v, %d open calls", isClosed(stopped), s.LoadTracker.ActiveCount())
	}
	_, _ = io.WriteString(s.replica, "0\r\n\r\n")
	if rest, err := io.ReadAll(s.body); len(rest) > 0 || err != nil {
		t.Errorf("the stream ends with %q, %v", rest, err)
	}
	<-stopped
	s.waitForLogLine(t, "/events status=200 bytes=10 ")
}

func TestCallerDisconnectEndsSilentStream(t *testing.T) {
	t.Parallel()
	s := startEventStream(t, function.Specification{})
	s.relayEvent(t)
	_ = s.client.Close()
	_ = s.replica.SetDeadline(time.Now().Add(testkit.Deadline))
	if _, err := s.replica.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the replica reads %v", err)
	}
	s.waitUntilIdle(t)
	s.waitForLogLine(t, "/events status=200 bytes=5 ")
	s.waitForLogLine(t, "aborted=true")
}

func TestReplicaDisconnectAbortsStream(t *testing.T) {
	t.Parallel()
	s := startEventStream(t, function.Specification{})
	s.relayEvent(t)
	_ = s.replica.Close()
	if _, err := io.ReadAll(s.body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the caller reads %v", err)
	}
	s.waitUntilIdle(t)
	s.waitForLogLine(t, "aborted=true")
}

func TestSilentStreamStopsCountingAsLoad(t *testing.T) {
	t.Parallel()
	s := startEventStream(t, function.Specification{StreamIdleTimeout: 200 * time.Millisecond})
	s.waitUntilIdle(t)
	testkit.Eventually(t, 20*time.Second, "an event makes the stream count again", func() bool {
		s.relayEvent(t)
		return s.LoadTracker.ActiveCount() == 1
	})
	s.waitUntilIdle(t)
}

func TestStalledCallerIsDisconnected(t *testing.T) {
	t.Parallel()
	s := startEventStream(t, function.Specification{CallerIdleTimeout: 200 * time.Millisecond})
	_ = s.replica.SetDeadline(time.Now().Add(time.Minute))
	var err error
	for chunk := []byte("10000\r\n" + strings.Repeat("x", 0x10000) + "\r\n"); err == nil; {
		_, err = s.replica.Write(chunk)
	}
	if os.IsTimeout(err) {
		t.Error("the edge kept the replica's connection open")
	}
	s.waitUntilIdle(t)
	s.waitForLogLine(t, "aborted=true")
}

func TestEventLoopServesSingleUseConnections(t *testing.T) {
	t.Parallel()
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{}, startRecordingReplica(t).address)
	for _, version := range []string{"1.0", "1.1\r\nConnection: close"} {
		// The response to /close also ends the replica's connection, so that the loop must dial.
		for path, want := range map[string]string{"/chunks": "abc", "/close": "hi"} {
			// On a busy machine, some calls are slow enough to be handed off to a goroutine.
			testkit.Eventually(t, 20*time.Second, "the loop serves "+path+" in HTTP/"+version, func() bool {
				loopCallsBefore, client := e.Loops.CompletedCalls(), e.dial(t, externalCaller)
				got := client.roundTrip(strings.Replace(rawGET(path), "1.1", version, 1))
				if _, err := client.reader.ReadByte(); got.body != want || !got.closesConn || err != io.EOF {
					t.Errorf("%s in HTTP/%q: %+v, and then %v", path, version, got, err)
				}
				return e.Loops.CompletedCalls() > loopCallsBefore
			})
		}
	}
}

// Package httpserver tests the timeout for silent connections with a shorter value.
func TestSilentNewConnectionTimesOut(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{ConfigureServer: func(o *httpserver.Options) {
		o.IdleTimeout = time.Hour
	}}, startRecordingReplica(t).address)
	silent := e.dial(t, externalCaller)
	late := e.dial(t, externalCaller)
	slow := e.dial(t, externalCaller)
	<-time.After(time.Second)
	slow.send("G")
	_ = slow.SetDeadline(time.Now().Add(40 * time.Second)) // less than the timeout for silent connections
	if _, err := io.Copy(io.Discard, slow); err != nil {
		t.Errorf("a caller that does not finish its header reads %v", err)
	}
	if got := late.roundTrip(rawGET("/x")); got.status != http.StatusOK {
		t.Errorf("a caller that was silent for longer than the header timeout gets %+v", got)
	}
	if os.Getenv("SLIMFAAS_FULL") == "" {
		return
	}
	_ = silent.SetDeadline(time.Now().Add(2 * time.Minute))
	if _, err := silent.reader.ReadByte(); err != io.EOF {
		t.Errorf("a caller that sends nothing reads %v", err)
	}
}

// liveMemory returns the process's memory statistics without garbage.
func liveMemory() (stats runtime.MemStats) {
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return stats
}

// liveBytes returns the size of the process's live heap and stacks.
func liveBytes() int {
	stats := liveMemory()
	return int(stats.HeapAlloc + stats.StackInuse)
}

// The measured memory includes that of the callers and of the replica, which run in this process.
func TestSlowReadersNeedBoundedMemory(t *testing.T) { // not parallel: measures the memory of the process
	testkit.SkipIfShort(t)
	const maxBytesPerReader = 128 << 10
	readerCount := 50
	if os.Getenv("SLIMFAAS_FULL") != "" {
		readerCount = 1000
	}
	body, stalled := make([]byte, 16<<20), make(chan struct{}, readerCount)
	e, other := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_ = c.(*net.TCPConn).SetWriteBuffer(64 << 10) // spares the kernel's memory
		_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(body))
		sent := 0
		for n := 1; n > 0 && sent < len(body); sent += n {
			_ = c.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
			n, _ = c.Write(body[sent:])
		}
		stalled <- struct{}{}
		_ = c.SetWriteDeadline(time.Time{})
		_, _ = c.Write(body[sent:])
	}))
	e.setFunction("app", function.Specification{CallerIdleTimeout: function.NoTimeout})
	bytesBefore := liveBytes()
	var lastBody io.Reader
	for range readerCount {
		c, closeConn := e.dialWith(t, &net.Dialer{Control: useSmallBuffers})
		defer closeConn()
		_, _ = io.WriteString(c, rawGET("/large"))
		response, err := http.ReadResponse(bufio.NewReaderSize(c, 256), nil)
		if err != nil {
			t.Fatal(err)
		}
		lastBody = response.Body
	}
	for range readerCount {
		<-stalled
	}
	bytesPerReader := (liveBytes() - bytesBefore) / readerCount
	t.Logf("%d slow readers cost %d KiB each", readerCount, bytesPerReader>>10)
	if open := int(e.LoadTracker.ActiveCount()); bytesPerReader > maxBytesPerReader || open != readerCount {
		t.Errorf("%d open calls cost %d bytes each", open, bytesPerReader)
	}
	e.moveToEventLoop(other, rawGET("/x")) // the loop does not wait for the slow readers
	if n, err := io.Copy(io.Discard, lastBody); n != int64(len(body)) || err != nil {
		t.Errorf("a reader that continues gets %d bytes, %v", n, err)
	}
}
