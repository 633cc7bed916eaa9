package transparency

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// A request is the client's part of an exchange.
type request struct {
	plan
	grpc        bool
	method      string        // by default GET, or POST if there is a body
	target      string        // by default /exchange
	fields      []string      // further header lines
	upgrade     string        // the protocol to switch to
	wait        time.Duration // between connecting, or the previous response, and this request
	headerPause time.Duration // in the middle of the request header
	freeze      time.Duration // how long the client's host acknowledges nothing, after the response header
	onSent      func()        // called once, when the client has connected and begins the request, or has failed to
}

func (r request) duration() time.Duration {
	return r.plan.duration() + r.wait + r.headerPause + 2*r.freeze
}

// A route says how a client reaches the application.
type route struct {
	address, host, prefix string
	tls                   *tls.Config
	http2                 bool // for requests other than gRPC
}

// A client is one user. Its HTTP/2 requests share a connection, as do its gRPC calls and its consecutive HTTP/1.1
// requests. Its connections are closed when ctx ends.
type client struct {
	route
	ctx       context.Context
	close     context.CancelFunc
	mu        sync.Mutex
	idle      *http1Conn
	http2Conn func() (*http.ClientConn, error)
	grpcConn  func() (*grpc.ClientConn, error)
}

type http1Conn struct {
	net.Conn
	reader *bufio.Reader
}

func newClient(ctx context.Context, r route) *client {
	ctx, cancel := context.WithCancel(ctx)
	c := &client{route: r, ctx: ctx, close: cancel}
	c.http2Conn = sync.OnceValues(func() (*http.ClientConn, error) {
		var protocols http.Protocols
		protocols.SetHTTP2(true)
		protocols.SetUnencryptedHTTP2(true)
		transport := &http.Transport{
			Protocols:          &protocols,
			TLSClientConfig:    r.tls.Clone(),
			DisableCompression: true,
			HTTP2:              &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10, StrictMaxConcurrentRequests: true},
			DialContext:        func(context.Context, string, string) (net.Conn, error) { return c.dial() },
		}
		return transport.NewClientConn(ctx, c.scheme(), r.address)
	})
	c.grpcConn = sync.OnceValues(func() (*grpc.ClientConn, error) {
		security := insecure.NewCredentials()
		if r.tls != nil {
			security = credentials.NewTLS(&tls.Config{RootCAs: r.tls.RootCAs})
		}
		conn, err := grpc.NewClient("passthrough:///"+r.address, grpc.WithTransportCredentials(security),
			grpc.WithAuthority(r.host), grpc.WithNoProxy(), grpc.WithStaticStreamWindowSize(64<<10),
			grpc.WithStaticConnWindowSize(1<<20),
			grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{}), grpc.MaxCallRecvMsgSize(2*bulkBytes)))
		if err == nil {
			context.AfterFunc(ctx, func() { conn.Close() })
		}
		return conn, err
	})
	return c
}

func (c *client) scheme() string {
	if c.tls != nil {
		return "https"
	}
	return "http"
}

func (c *client) dial() (net.Conn, error) {
	conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(c.ctx, "tcp", c.address)
	if err == nil {
		conn = limitBuffers(conn)
		context.AfterFunc(c.ctx, func() { conn.Close() })
	}
	return conn, err
}

// do runs one exchange and returns what the client saw.
func (c *client) do(r request) observation {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	if r.onSent == nil {
		r.onSent = func() {}
	}
	r.onSent = sync.OnceFunc(r.onSent)
	defer r.onSent()
	script, _ := json.Marshal(r.plan)
	r.fields = append([]string{planField + ": " + string(script), "User-Agent: suite"}, r.fields...)
	r.target = c.prefix + cmp.Or(r.target, "/exchange")
	if r.method == "" && r.Up.Count > 0 && r.upgrade == "" {
		r.method = http.MethodPost
	}
	r.method = cmp.Or(r.method, http.MethodGet)
	seen := observation{}
	var err error
	switch {
	case r.grpc:
		err = c.doGRPC(ctx, r, seen)
	case c.http2:
		err = c.doHTTP2(ctx, r, seen)
	default:
		err = c.doHTTP1(ctx, r, seen)
	}
	seen["response end"] = ending(ctx, err)
	if err != nil {
		seen[errorKey] = err.Error()
	}
	return seen
}

// errorKey holds the client's error, which is shown but not compared.
const errorKey = "error"

func (c *client) connectHTTP1() (*http1Conn, error) {
	c.mu.Lock()
	idle := c.idle
	c.idle = nil
	c.mu.Unlock()
	if idle != nil {
		return idle, nil
	}
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	if c.tls != nil {
		secure := tls.Client(conn, c.tls)
		if err := secure.Handshake(); err != nil {
			return nil, err
		}
		conn = secure
	}
	return &http1Conn{conn, bufio.NewReader(conn)}, nil
}

func (c *client) doHTTP1(ctx context.Context, r request, seen observation) error {
	conn, err := c.connectHTTP1()
	if err != nil {
		return err
	}
	lines := append([]string{r.method + " " + r.target + " HTTP/1.1", "Host: " + c.host}, r.fields...)
	if r.upgrade != "" {
		lines = append(lines, "Connection: Upgrade", "Upgrade: "+r.upgrade)
	} else if r.Up.Count > 0 {
		lines = append(lines, r.Up.framing()...)
	}
	r.onSent()
	notify.Sleep(ctx, r.wait)
	header := joinLines(lines)
	if r.headerPause > 0 {
		_, _ = io.WriteString(conn, header[:20])
		header = header[20:]
		notify.Sleep(ctx, r.headerPause)
	}
	if _, err := io.WriteString(conn, header); err != nil {
		return err
	}
	sent := make(chan error, 1)
	send := func() {
		switch {
		case r.Up.Chunked && r.upgrade == "":
			err := r.Up.send(ctx, chunkWriter{conn, r.Up})
			if err == nil {
				_, err = io.WriteString(conn, r.Up.lastChunk())
			}
			sent <- err
		default:
			sent <- r.Up.send(ctx, conn)
		}
	}
	if !r.Duplex {
		go send()
	}
	var response []string
	var code int
	for code < 200 && code != http.StatusSwitchingProtocols {
		if response, err = readLines(conn.reader); err != nil {
			return err
		}
		_, _ = fmt.Sscanf(response[0], "HTTP/1.1 %d", &code)
	}
	seen["response status"] = strconv.Itoa(code)
	seen.addFields("response field", response[1:], true)
	if r.upgrade != "" && code != http.StatusSwitchingProtocols {
		return flow{}.receive(ctx, bodyReader(conn.reader, response[1:], seen, "response"), seen, "response")
	}
	if r.freeze > 0 {
		thaw := freeze(conn.Conn.(limitedConn))
		notify.Sleep(ctx, r.freeze)
		thaw()
	}
	if r.Duplex {
		go send()
	}
	body := bodyReader(conn.reader, response[1:], seen, "response")
	switch {
	case code == http.StatusSwitchingProtocols:
		body = exactly(conn.reader, r.Down.length())
	case r.method == http.MethodHead, code == http.StatusNotModified:
		body = http.NoBody
	}
	if err := r.Down.receive(ctx, body, seen, "response"); err != nil {
		return err
	}
	isClosing := fieldValue(response[1:], "Connection") == "close"
	if r.upgrade != "" {
		return <-sent
	}
	if !isClosing && <-sent == nil {
		c.mu.Lock()
		c.idle = conn
		c.mu.Unlock()
	}
	return nil
}

func (c *client) doHTTP2(ctx context.Context, r request, seen observation) error {
	conn, err := c.http2Conn()
	if err != nil {
		return err
	}
	r.onSent()
	notify.Sleep(ctx, r.wait)
	out, err := http.NewRequestWithContext(ctx, r.method, c.scheme()+"://"+c.host+r.target, nil)
	if err != nil {
		return err
	}
	for _, line := range r.fields {
		name, value, _ := strings.Cut(line, ": ")
		out.Header.Add(name, value)
	}
	body, pipe := io.Pipe()
	defer body.Close()
	defer context.AfterFunc(ctx, func() { pipe.CloseWithError(ctx.Err()) })()
	send := func() { pipe.CloseWithError(r.Up.send(ctx, pipe)) }
	if r.Up.Count > 0 {
		out.Body = body
		out.ContentLength = int64(r.Up.length())
	}
	if r.Up.Chunked {
		out.ContentLength = -1
		out.Trailer = http.Header{"X-Checksum": {r.Up.checksum()}}
	}
	if !r.Duplex {
		go send()
	}
	response, err := conn.RoundTrip(out)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	seen["response status"] = strconv.Itoa(response.StatusCode)
	seen.addFields("response field", fieldLines(response.Header), false)
	if r.Duplex {
		go send()
	}
	err = r.Down.receive(ctx, response.Body, seen, "response")
	seen.addFields("response trailer", fieldLines(response.Trailer), false)
	return err
}

func (c *client) doGRPC(ctx context.Context, r request, seen observation) error {
	conn, err := c.grpcConn()
	if err != nil {
		return err
	}
	for _, line := range r.fields {
		name, value, _ := strings.Cut(line, ": ")
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	r.onSent()
	notify.Sleep(ctx, r.wait)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, r.target+"/Call")
	if err != nil {
		return err
	}
	messages := &messageStream{stream: stream}
	go func() {
		if r.Duplex {
			_, _ = stream.Header()
		}
		_ = r.Up.send(ctx, messages)
		_ = stream.CloseSend()
	}()
	header, _ := stream.Header()
	seen.addFields("response field", fieldLines(header), false)
	err = r.Down.receive(ctx, messages, seen, "response")
	seen.addFields("response trailer", fieldLines(stream.Trailer()), false)
	if errors.Is(messages.err, io.EOF) {
		messages.err = nil
	}
	result := status.Convert(messages.err)
	seen["response status"] = result.Code().String()
	seen["response message"] = result.Message()
	if int(result.Code()) == r.Status {
		return nil
	}
	return err
}
