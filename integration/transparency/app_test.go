package transparency

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// An app is the application under test. It serves HTTP/1.1 and gRPC on one port, follows the plan in each request,
// and writes what it saw to a file that is named after the plan. The test binary runs it both in its own process, for
// direct calls, and as a function.
type app struct {
	server    server
	recordDir string
	startGate string // the application fails its health checks until this gate is open
	listener  net.Listener
	users     sync.Map // who has logged in on a connection, by remote address
	groups    sync.Map // *group by name
}

// A group is the requests of one scenario. Scenarios share an app, and must not wait for each other.
type group struct {
	turn    sync.Mutex // held during a request, if the server takes one at a time
	arrived atomic.Int64
	open    chan struct{} // closed when the barrier is reached
}

// serve returns when the listener is closed.
func (a *app) serve(ctx context.Context, l net.Listener) {
	a.listener = l
	options := []grpc.ServerOption{
		grpc.UnknownServiceHandler(a.serveGRPC), grpc.ForceServerCodec(bytesCodec{}), grpc.MaxRecvMsgSize(2 * bulkBytes),
		grpc.StaticStreamWindowSize(64 << 10), grpc.StaticConnWindowSize(1 << 20),
	}
	if a.server == recycling {
		options = append(options, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Second}))
	}
	grpcServer := grpc.NewServer(options...)
	defer grpcServer.Stop()
	grpcConns := &connQueue{Listener: l, conns: make(chan net.Conn), done: ctx.Done()}
	go grpcServer.Serve(grpcConns)
	for {
		accepted, err := l.Accept()
		if err != nil {
			return
		}
		conn := limitBuffers(accepted)
		_ = conn.SetKeepAlive(false)
		a.users.Delete(conn.RemoteAddr().String())
		go func() {
			r := bufio.NewReader(conn)
			if start, _ := r.Peek(4); string(start) == "PRI " {
				select {
				case grpcConns.conns <- bufferedConn{conn, r}:
				case <-ctx.Done():
				}
				return
			}
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			for a.serveHTTP1(ctx, conn, r) {
			}
		}()
	}
}

// begin counts a run of the handler and waits for its turn. The function that it returns ends the run.
func (a *app) begin(ctx context.Context, p *plan, seen observation, remote net.Addr) (end func()) {
	// Like IIS, the application takes everything on a connection to come from the user who logged in on it.
	if name, ok := strings.CutPrefix(seen["request field authorization"], "NTLM "); ok {
		a.users.Store(remote.String(), name)
	}
	if name, ok := a.users.Load(remote.String()); ok {
		seen["request user"] = name.(string)
	}
	stored, _ := a.groups.LoadOrStore(p.Group, &group{open: make(chan struct{})})
	g := stored.(*group)
	if p.Barrier > 0 {
		arrivedAt := time.Now()
		if g.arrived.Add(1) == int64(p.Barrier) {
			close(g.open)
		}
		select {
		case <-g.open:
		case <-ctx.Done():
		}
		p.HeaderDelay -= time.Since(arrivedAt)
	}
	a.record(p.ID, "\n")
	if a.server == serial {
		g.turn.Lock()
	}
	return func() {
		if a.server == serial {
			g.turn.Unlock()
		}
		text, _ := json.Marshal(seen)
		a.record(p.ID, string(text))
	}
}

// isOpen reports whether the suite has opened a gate, which is a file among the records. An empty name is no gate.
func (a *app) isOpen(gate string) bool {
	if gate == "" {
		return true
	}
	_, err := os.Stat(filepath.Join(a.recordDir, gate))
	return err == nil
}

func (a *app) awaitGate(ctx context.Context, gate string) {
	for !a.isOpen(gate) && notify.Sleep(ctx, gatePollInterval) {
	}
}

func (a *app) serveHealthCheck(w io.Writer) {
	status := "200 OK"
	if !a.isOpen(a.startGate) {
		status = "503 Service Unavailable"
	}
	_, _ = io.WriteString(w, "HTTP/1.1 "+status+"\r\nContent-Length: 0\r\n\r\n")
}

// record appends to the plan's file: a line feed when a run begins, and the observation when it ends.
func (a *app) record(id, text string) {
	if id == "" {
		return
	}
	if f, err := os.OpenFile(filepath.Join(a.recordDir, id), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		_, _ = f.WriteString(text)
		f.Close()
	}
}

// readRecord returns how often the handler has begun for a plan, and what it saw if it has ended.
func readRecord(dir, id string) (runs int, seen observation) {
	text, _ := os.ReadFile(filepath.Join(dir, id))
	_ = json.NewDecoder(strings.NewReader(string(text))).Decode(&seen)
	return strings.Count(string(text), "\n"), seen
}

// serveHTTP1 serves one request, and reports whether the connection stays open.
func (a *app) serveHTTP1(ctx context.Context, conn net.Conn, r *bufio.Reader) bool {
	request, err := readLines(r)
	if err != nil || len(request) == 0 {
		return false
	}
	var p plan
	if json.Unmarshal([]byte(fieldValue(request[1:], planField)), &p) != nil {
		a.serveHealthCheck(conn)
		return true
	}
	seen := observation{"request line": request[0]}
	seen.addFields("request field", request[1:], true)
	end := sync.OnceFunc(a.begin(ctx, &p, seen, conn.RemoteAddr()))
	defer end()

	p.Down.isGateOpen = func() bool { return a.isOpen(p.Gate) }
	body := bodyReader(r, request[1:], seen, "request")
	code := cmp.Or(p.Status, http.StatusOK)
	header := append([]string{"Date: Thu, 01 Jan 2026 00:00:00 GMT"}, p.Fields...)
	if p.Padding > 0 {
		header = append(header, "X-Padding: "+strings.Repeat("p", p.Padding))
	}
	keepAlive := a.server != recycling && !p.Early
	switch protocol := fieldValue(request[1:], "Upgrade"); {
	case protocol != "":
		code = http.StatusSwitchingProtocols
		header = append(header, "Connection: Upgrade", "Upgrade: "+protocol)
		body = exactly(r, p.Up.length())
		keepAlive = false
	case code == http.StatusNoContent:
	case keepAlive:
		header = append(header, p.Down.framing()...)
	default:
		header = append(append(header, p.Down.framing()...), "Connection: close")
	}
	if fieldValue(request[1:], "Expect") != "" {
		_, _ = io.WriteString(conn, "HTTP/1.1 100 Continue\r\n\r\n")
	}
	if !p.Duplex && !p.Early && !p.ReadsLate && p.Up.receive(ctx, body, seen, "request") != nil {
		return false
	}
	for left := p.HeaderDelay; left > 0; left -= cmp.Or(p.Progress, left) {
		notify.Sleep(ctx, cmp.Or(p.Progress, left))
		if p.Progress > 0 {
			_, _ = io.WriteString(conn, "HTTP/1.1 102 Processing\r\n\r\n")
		}
	}
	if p.Deaf > 0 {
		time.AfterFunc(p.Deaf, freeze(a.listener.(*net.TCPListener)))
	}
	_, _ = fmt.Fprintf(conn, "HTTP/1.1 %d %s\r\n%s", code, http.StatusText(code), joinLines(header))
	if p.Freeze > 0 {
		_, _ = r.Peek(1) // acknowledges the header, whose retransmissions would be signs of life
		thaw := freeze(conn.(limitedConn))
		notify.Sleep(ctx, p.Freeze)
		thaw()
	}
	var reading sync.WaitGroup
	if p.Duplex {
		reading.Go(func() { _ = p.Up.receive(ctx, body, seen, "request") })
	}
	isChunked := p.Down.Chunked && code != http.StatusSwitchingProtocols
	switch {
	case strings.HasPrefix(request[0], "HEAD "), code == http.StatusNotModified:
	case isChunked:
		err = p.Down.send(ctx, chunkWriter{conn, p.Down})
	default:
		err = p.Down.send(ctx, conn)
	}
	reading.Wait()
	if isChunked && err == nil && !p.Abort {
		_, err = io.WriteString(conn, p.Down.lastChunk())
	}
	if p.ReadsLate && err == nil {
		err = p.Up.receive(ctx, body, seen, "request")
	}
	if p.Early {
		end()
		_, _ = io.Copy(io.Discard, body) // closing now would reset the connection
	}
	if p.Linger {
		end()
		_, _ = io.Copy(io.Discard, r)
	}
	return keepAlive && err == nil && !p.Abort && !p.DropIdle
}

func (a *app) serveGRPC(_ any, stream grpc.ServerStream) error {
	ctx := stream.Context()
	fields, _ := metadata.FromIncomingContext(ctx)
	var p plan
	if err := json.Unmarshal([]byte(strings.Join(fields[planField], "")), &p); err != nil {
		return err
	}
	method, _ := grpc.Method(ctx)
	_, hasDeadline := ctx.Deadline()
	seen := observation{"request line": method, "request deadline": strconv.FormatBool(hasDeadline)}
	seen.addFields("request field", fieldLines(fields), false)
	client, _ := peer.FromContext(ctx)
	defer a.begin(ctx, &p, seen, client.Addr)()

	messages := &messageStream{stream: stream}
	if !p.Duplex {
		if err := p.Up.receive(ctx, messages, seen, "request"); err != nil {
			return err
		}
	}
	notify.Sleep(ctx, p.HeaderDelay)
	received := observation{}
	var reading sync.WaitGroup
	if p.Duplex {
		reading.Go(func() { _ = p.Up.receive(ctx, messages, received, "request") })
	}
	stream.SetTrailer(metadata.Pairs("x-checksum", "1"))
	if p.Down.Count > 0 { // otherwise the response consists of trailers only
		_ = stream.SendHeader(metadata.Pairs("x-served-by", "app"))
	}
	if p.Down.Beat > 0 {
		p.Down.isGateOpen = func() bool { return a.isOpen(p.Gate) }
	}
	_ = p.Down.send(ctx, messages)
	a.awaitGate(ctx, p.Gate)
	reading.Wait()
	maps.Copy(seen, received)
	return status.Error(codes.Code(p.Status), "100% as planned: é")
}

// messageStream presents the messages of a gRPC stream as bytes.
type messageStream struct {
	stream interface {
		SendMsg(any) error
		RecvMsg(any) error
	}
	unread []byte
	err    error // why reading has ended
}

func (m *messageStream) Write(p []byte) (int, error) { return len(p), m.stream.SendMsg(&p) }

func (m *messageStream) Read(p []byte) (int, error) {
	if len(m.unread) == 0 {
		if m.err = m.stream.RecvMsg(&m.unread); m.err != nil {
			return 0, m.err
		}
	}
	n := copy(p, m.unread)
	m.unread = m.unread[n:]
	return n, nil
}

type bytesCodec struct{}

func (bytesCodec) Name() string                  { return "proto" }
func (bytesCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }
func (bytesCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

// connQueue is a listener for connections that were accepted elsewhere.
type connQueue struct {
	net.Listener
	conns chan net.Conn
	done  <-chan struct{}
}

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

type bufferedConn struct {
	net.Conn
	reader io.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
