package deadpeer

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// peer is the caller's or the replica's end of an open exchange.
type peer struct {
	io.Reader
	io.Writer
	socket net.Conn
}

// die makes the kernel drop every packet for p, as if its machine had lost power.
func (p peer) die(t *testing.T) {
	c := p.socket.(*net.TCPConn)
	must(t, c.SetKeepAlive(false))
	raw, err := c.SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) {
		// A retransmission would be a sign of life.
		testkit.Eventually(t, time.Minute, "the output is acknowledged", func() bool { return socket.UnackedBytes(fd) == 0 })
		dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	}))
	if os.IsPermission(err) { // some kernels let only root filter a TCP socket
		testkit.NeedRoot(t)
	}
	must(t, err)
}

// flood writes until that fails. It returns once the writes are blocked.
func (p peer) flood(t *testing.T) {
	var sentCount atomic.Int64
	go func() {
		for data := make([]byte, 64<<10); ; sentCount.Add(1) {
			if _, err := p.Write(data); err != nil {
				return
			}
		}
	}()
	for last := int64(0); last == 0 || last != sentCount.Load(); <-time.After(time.Second) {
		last = sentCount.Load()
		must(t, t.Context().Err())
	}
}

// path is one way through the edge.
type path struct {
	isFast, isTLS bool
	request       string // raw; without one, the caller uses HTTP/2 or a TCP port
	response      string
	isTCP         bool
	isDuplex      bool // the caller can send too
}

const (
	get      = "GET /function/app/ HTTP/1.1\r\nHost: e\r\n"
	upgrade  = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	download = "HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n."
)

var paths = map[string]path{
	"event loop": {isFast: true, request: get + "\r\n", response: download},
	"fast path":  {isFast: true, isTLS: true, request: get + "\r\n", response: download},
	"net/http": {
		request:  "POST /function/app/ HTTP/1.1\r\nHost: e\r\nContent-Length: 1000000000\r\n\r\n.",
		response: download, isDuplex: true,
	},
	"HTTP2":    {isFast: true, response: download},
	"tunnel":   {isFast: true, request: get + upgrade, response: "HTTP/1.1 101 Switching\r\n" + upgrade + ".", isDuplex: true},
	"TCP port": {isTCP: true, isDuplex: true},
}

func listen(t *testing.T) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// open starts an edge without other timeouts, and an exchange through it.
func (p path) open(t *testing.T) (e *edgetest.Edge, caller, server peer) {
	replicaListener := listen(t)
	e = edgetest.Start(t, edgetest.Config{
		FastPath: p.isFast,
		ConfigureServer: func(o *httpserver.Options) {
			o.PeerSilence = -1
			if p.isTLS {
				withCertificate := httptest.NewTLSServer(nil)
				withCertificate.Close()
				o.TLS = withCertificate.TLS
			}
		},
	}, replicaListener.Addr().String())
	e.Record.Version.Seq++
	e.Functions.Apply(e.Record, &function.Specification{CallerIdleTimeout: function.NoTimeout, MaxBodySize: 1 << 30})
	address := e.Addr
	if p.isTCP {
		address = serveTCPPort(t, e)
	}
	conn, err := net.Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	var responding sync.WaitGroup
	responding.Go(func() {
		for server.socket == nil {
			accepted, err := replicaListener.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = accepted.Close() })
			request := bufio.NewReader(accepted)
			if _, err := request.Peek(1); err != nil {
				continue // on a busy machine, the edge may abandon a slow dial and make another
			}
			server = peer{accepted, accepted, accepted}
			if !p.isTCP {
				_, _ = http.ReadRequest(request)
				_, _ = io.WriteString(accepted, p.response)
			}
		}
	})
	caller = p.call(t, conn)
	responding.Wait()
	return e, caller, server
}

// call sends the request, and waits for the start of the response.
func (p path) call(t *testing.T, conn net.Conn) peer {
	stream := conn
	switch {
	case p.isTCP:
		_, err := io.WriteString(conn, ".")
		must(t, err)
		return peer{conn, conn, conn}
	case p.isTLS:
		stream = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	case p.request == "":
		// The preface, windows of 2 GiB so that only TCP holds the response back, and the request.
		const fields = "\x82\x86\x04\x0e/function/app/\x01\x01e"
		p.request = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x06\x04\x00\x00\x00\x00\x00\x00\x04\x7f\x00\x00\x00" +
			"\x00\x00\x04\x08\x00\x00\x00\x00\x00\x7f\x00\x00\x00\x00\x00\x15\x01\x05\x00\x00\x00\x01" + fields
	}
	_, err := io.WriteString(stream, p.request)
	must(t, err)
	_, err = stream.Read(make([]byte, 1))
	must(t, err)
	return peer{stream, stream, conn}
}

func serveTCPPort(t *testing.T, e *edgetest.Edge) (address string) {
	l := listen(t)
	go func() {
		if c, err := l.AcceptTCP(); err == nil {
			defer c.Close()
			f, _ := e.Functions.Get("app")
			_ = e.Calls.ServeTCP(t.Context(), c, f, &replica.Port{TCP: true}, quota.Caller{})
		}
	}()
	return l.Addr().String()
}

// With SLIMFAAS_FULL, the test uses the real timeout, and takes six minutes.
func TestDeadPeersAreReleasedAndLiveOnesStay(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !edgetest.EnterNamespace(t) {
		return
	}
	timeout := 2 * time.Second
	interval := timeout / 4
	pause := 8 * time.Second // the kernel's probes are then further apart than timeout
	if os.Getenv("SLIMFAAS_FULL") != "" {
		timeout = deadPeerTimeout
		interval = sweepInterval
		pause = 6 * time.Minute
	}
	ctx, stop := context.WithCancel(context.Background())
	t.Cleanup(stop)
	go func() { _ = run(ctx, slog.New(slog.DiscardHandler), timeout, interval) }()

	expectRelease := func(t *testing.T, e *edgetest.Edge) {
		start := time.Now()
		for ; e.LoadTracker.ActiveCount() > 0; <-time.After(testkit.PollInterval) {
			if time.Since(start) > 3*time.Minute { // enforced at every level, because this limit is the promise
				t.Fatal("the call is still open")
			}
		}
		t.Logf("released after %v", time.Since(start).Round(time.Second))
	}
	scenarios := map[string]func(t *testing.T, e *edgetest.Edge, sender, receiver peer){
		"dies and is sent data": func(t *testing.T, e *edgetest.Edge, sender, receiver peer) {
			receiver.die(t)
			_, _ = io.WriteString(sender, "data")
			expectRelease(t, e)
		},
		"dies with a full window": func(t *testing.T, e *edgetest.Edge, sender, receiver peer) {
			sender.flood(t)
			receiver.die(t)
			expectRelease(t, e)
		},
		"lives with a full window": func(t *testing.T, e *edgetest.Edge, sender, receiver peer) {
			sender.flood(t)
			<-time.After(pause)
			if _, err := io.CopyN(io.Discard, receiver, 16<<20); err != nil || e.LoadTracker.ActiveCount() != 1 {
				t.Errorf("the call was aborted: %v", err)
			}
		},
	}
	for pathName, p := range paths {
		for name, scenario := range scenarios {
			t.Run(pathName+"/caller "+name, func(t *testing.T) {
				t.Parallel()
				e, caller, server := p.open(t)
				scenario(t, e, server, caller)
			})
			if p.isDuplex {
				t.Run(pathName+"/replica "+name, func(t *testing.T) {
					t.Parallel()
					e, caller, server := p.open(t)
					scenario(t, e, caller, server)
				})
			}
		}
	}
}
