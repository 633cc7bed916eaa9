package queuepool

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

// fakeLeader is a queue's leader with a client that uses a Pool. It echoes the bodies of requests.
type fakeLeader struct {
	wireconnect.UnimplementedQueueServiceHandler
	wireconnect.UnimplementedDataServiceHandler
	client  *queueclient.Client
	pool    Pool
	address string
	// beforeResponse runs in each RPC, and before each part of a file.
	beforeResponse atomic.Pointer[func(context.Context)]

	mu           sync.Mutex
	http1Conns   map[net.Conn]bool
	countByProto map[int]int // of the RPCs other than Cluster, by major version of HTTP
}

type connKey struct{}

func startLeader(t *testing.T, useTLS bool) *fakeLeader {
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &fakeLeader{address: listener.Addr().String(), http1Conns: map[net.Conn]bool{}, countByProto: map[int]int{}}
	l.onRPC(func(context.Context) {})
	mux := http.NewServeMux()
	mux.Handle(wireconnect.NewQueueServiceHandler(l))
	mux.Handle(wireconnect.NewDataServiceHandler(l))
	server := &http.Server{
		Protocols:   new(http.Protocols),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			l.record(r)
			mux.ServeHTTP(w, r)
		}),
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	options := queueclient.Options{Endpoints: []string{"http://" + l.address}}
	if useTLS {
		files := newCertFiles(t)
		server.TLSConfig = files.Server(tlsconf.Names("node"))
		options.TLS = files.Client(tlsconf.Names("node"))
		go server.ServeTLS(listener, "", "")
	} else {
		go server.Serve(listener)
	}
	t.Cleanup(func() { _ = server.Close() })
	l.pool = New(options.TLS)
	options.Pool = l.pool
	l.client = queueclient.New(options)
	t.Cleanup(l.client.Close)
	return l
}

func newCertFiles(t *testing.T) *tlsconf.Files {
	dir := t.TempDir()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), "node"); err != nil {
		t.Fatal(err)
	}
	files, err := tlsconf.Open(dir, slog.New(slog.DiscardHandler), "node")
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func (l *fakeLeader) onRPC(f func(context.Context)) { l.beforeResponse.Store(&f) }

func (l *fakeLeader) record(r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.URL.Path != wireconnect.QueueServiceClusterProcedure {
		l.countByProto[r.ProtoMajor]++
	}
	if r.ProtoMajor == 1 {
		l.http1Conns[r.Context().Value(connKey{}).(net.Conn)] = true
	}
}

// expect checks the numbers of RPCs over each protocol so far, and of the HTTP/1.1 connections that they used.
func (l *fakeLeader) expect(t *testing.T, http1, http2, conns int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	got, want := [3]int{l.countByProto[1], l.countByProto[2], len(l.http1Conns)}, [3]int{http1, http2, conns}
	if got != want {
		t.Errorf("RPCs over HTTP/1.1, RPCs over HTTP/2, and HTTP/1.1 connections = %v, want %v", got, want)
	}
}

func (l *fakeLeader) Cluster(
	context.Context, *connect.Request[wire.ClusterRequest],
) (*connect.Response[wire.ClusterResponse], error) {
	return connect.NewResponse(&wire.ClusterResponse{Node: "queue-0", Leader: "queue-0", LeaderApi: l.address}), nil
}

func (l *fakeLeader) Submit(
	ctx context.Context, r *connect.Request[wire.SubmitRequest],
) (*connect.Response[wire.SubmitResponse], error) {
	(*l.beforeResponse.Load())(ctx)
	response := &wire.SubmitResponse{}
	for _, op := range r.Msg.GetOps() {
		echo := &wire.DataResponse{Answer: &wire.AskResponse{Body: op.GetWriteData().GetBody()}}
		response.Results = append(response.Results, &wire.OpResult{Code: wire.Code_CODE_OK, Data: echo})
	}
	return connect.NewResponse(response), nil
}

func (l *fakeLeader) ReadData(
	ctx context.Context, _ *connect.Request[wire.DataRequest],
) (*connect.Response[wire.DataResponse], error) {
	(*l.beforeResponse.Load())(ctx)
	return connect.NewResponse(&wire.DataResponse{}), nil
}

// file has three parts.
var file = append(bytes.Repeat([]byte("01234567"), 2*wire.PartSize/8), "end"...)

func (l *fakeLeader) ReadFile(
	ctx context.Context, r *connect.Request[wire.ReadFileRequest], s *connect.ServerStream[wire.ReadPayloadResponse],
) error {
	for offset := int(r.Msg.GetOffset()); offset < len(file); offset += wire.PartSize {
		(*l.beforeResponse.Load())(ctx)
		if err := s.Send(&wire.ReadPayloadResponse{Data: file[offset:min(offset+wire.PartSize, len(file))]}); err != nil {
			return err
		}
	}
	return nil
}

// write makes a write that is not idempotent.
func (l *fakeLeader) write(t *testing.T, size int) error {
	t.Helper()
	request := &wire.DataRequest{Method: http.MethodPost, Body: bytes.Repeat([]byte("v"), size)}
	response, err := l.client.ForwardDataRequest(t.Context(), request)
	if got := response.GetAnswer().GetBody(); err == nil && !bytes.Equal(got, request.GetBody()) {
		t.Errorf("the response has %d bytes, want the %d of the request", len(got), size)
	}
	return err
}

// read makes a read that is never batched.
func (l *fakeLeader) read(ctx context.Context, waitMs uint64) error {
	_, err := l.client.ForwardDataRequest(ctx, &wire.DataRequest{Method: http.MethodGet, WaitMs: waitMs})
	return err
}

// download reads the file, and pauses after each part.
func (l *fakeLeader) download(t *testing.T, pause time.Duration) {
	t.Helper()
	body := l.client.ReadFile(t.Context(), &wire.StoredFile{Size: uint64(len(file))})
	defer body.Close()
	var got []byte
	chunk, err := body.Next()
	for ; err == nil; chunk, err = body.Next() {
		got = append(got, chunk...)
		notify.Sleep(t.Context(), pause)
	}
	if !errors.Is(err, io.EOF) || !bytes.Equal(got, file) {
		t.Errorf("downloaded %d bytes until %v, want the file's %d until EOF", len(got), err, len(file))
	}
}

// inParallel runs f count times, while each RPC or part takes 100 ms.
func (l *fakeLeader) inParallel(count int, f func()) {
	l.onRPC(func(ctx context.Context) { notify.Sleep(ctx, 100*time.Millisecond) })
	var callers sync.WaitGroup
	for range count {
		callers.Go(f)
	}
	callers.Wait()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("RPC failed with %v, want no error", err)
	}
}

func TestShortRPCsShareOneConnection(t *testing.T) {
	for _, useTLS := range []bool{false, true} {
		l := startLeader(t, useTLS)
		for _, size := range []int{0, 64, 16 << 10, 1 << 20} {
			must(t, l.write(t, size))
			must(t, l.read(t.Context(), 0))
			l.download(t, 0)
		}
		l.expect(t, 12, 0, 1)
	}
}

func TestWriteAvoidsConnectionThatTheNodeHasClosed(t *testing.T) {
	for _, useTLS := range []bool{false, true} {
		l := startLeader(t, useTLS)
		must(t, l.write(t, 64))
		l.mu.Lock()
		for conn := range l.http1Conns {
			_ = conn.Close() // on loopback, the client's socket knows of it when Close returns
		}
		l.mu.Unlock()
		must(t, l.write(t, 64))
		l.expect(t, 2, 0, 2)
	}
}

func TestWriteWithoutResponseIsNotSentAgain(t *testing.T) {
	for name, fail := range map[string]func(context.Context){
		"closed": func(context.Context) { panic(http.ErrAbortHandler) },
		"silent": func(ctx context.Context) { notify.Sleep(ctx, time.Minute); panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				l := startLeader(t, false)
				l.inParallel(5, func() { must(t, l.read(t.Context(), 0)) })
				l.onRPC(fail)
				if err := l.write(t, 64); !errors.Is(err, queueclient.ErrOutcomeUnknown) {
					t.Errorf("write = %v, want ErrOutcomeUnknown", err)
				}
				l.expect(t, 6, 0, 5)
				if got := l.pool.conns.IdleCount(); got != 0 {
					t.Errorf("%d connections to the failed node are idle, want 0", got)
				}
			})
		})
	}
}

func TestCancellationClosesOnlyItsOwnConnection(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		l.inParallel(3, func() { must(t, l.read(t.Context(), 0)) })
		ctx, cancel := context.WithCancel(t.Context())
		l.onRPC(func(rpcCtx context.Context) { cancel(); <-rpcCtx.Done() })
		startedAt := time.Now()
		if err := l.read(ctx, 0); !errors.Is(err, context.Canceled) || time.Since(startedAt) > 0 {
			t.Errorf("read = %v after %v, want context.Canceled at once", err, time.Since(startedAt))
		}
		if got := l.pool.conns.IdleCount(); got != 2 {
			t.Errorf("%d connections are idle, want 2", got)
		}
	})
}

func TestLongPollUsesHTTP2(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		l.onRPC(func(ctx context.Context) { notify.Sleep(ctx, 30*time.Second) })
		must(t, l.read(t.Context(), 30_000))
		l.expect(t, 0, 1, 0)
	})
}

func TestManyCallersUseFewConnections(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		for round := 1; round <= 2; round++ {
			l.inParallel(200, func() { must(t, l.read(t.Context(), 0)) })
			l.expect(t, round*64, round*136, 64)
		}
	})
}

func TestAbandonedDownloadsReturnTheirQuota(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		l.inParallel(10, func() {
			body := l.client.ReadFile(t.Context(), &wire.StoredFile{Size: uint64(len(file))})
			defer body.Close()
			_, err := body.Next()
			must(t, err)
		})
		synctest.Wait()
		l.expect(t, 8, 2, 8)
		l.inParallel(10, func() { l.download(t, 0) })
		l.expect(t, 16, 4, 16)
	})
}

func TestDownloadResumesAfterSilence(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		var partCount atomic.Int32
		l.onRPC(func(ctx context.Context) {
			if partCount.Add(1) == 2 {
				<-ctx.Done()
			}
		})
		startedAt := time.Now()
		l.download(t, 0)
		if elapsed := time.Since(startedAt); elapsed != queueclient.SilenceTimeout {
			t.Errorf("the download took %v, want %v", elapsed, queueclient.SilenceTimeout)
		}
		l.expect(t, 2, 0, 2)
	})
}

func TestSlowCallerDoesNotCountAsSilence(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		l := startLeader(t, false)
		l.download(t, time.Minute)
		l.expect(t, 1, 0, 1)
	})
}
