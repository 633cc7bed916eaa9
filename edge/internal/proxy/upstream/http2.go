package upstream

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

const (
	// maxStreamsPerConn limits the gRPC calls on one connection to a replica. Further calls get another connection.
	// net/http applies the same number to a server that announces no limit.
	maxStreamsPerConn = 1000
	// connWindow is the flow-control window of a connection to a replica. It exceeds the windows of all its streams
	// together, so a response that nobody reads never blocks another. net/http documents a maximum of 4 MiB for this
	// window, also in servers, but does not enforce it. TestUnreadResponsesBlockNoOtherStream exceeds that much.
	connWindow = (maxStreamsPerConn + 1) * stall.ResponseWindow
	// maxFrameBytes is the size of the largest HTTP/2 frame in either direction. It is the protocol's default.
	maxFrameBytes = 16 << 10
)

// newHTTP2Transport returns the cleartext HTTP/2 (h2c) transport. It sends no PINGs, because
// gRPC servers treat more than one in five minutes as abuse and close the connection with all its calls. TCP
// keep-alive detects dead hosts instead.
func newHTTP2Transport(o Options) *http.Transport {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &http.Transport{
		DialContext:            o.dialHTTP2,
		Protocols:              &protocols,
		DisableCompression:     true,
		IdleConnTimeout:        o.IdleTimeout,
		MaxResponseHeaderBytes: int64(o.MaxHeaderBytes),
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerStream:     stall.ResponseWindow,
			MaxReceiveBufferPerConnection: connWindow,
			MaxReadFrameSize:              maxFrameBytes,
		},
	}
}

// NewHTTP2Request returns the request for h to the replica at address, without its body and trailers.
func NewHTTP2Request(address string, h RequestHeader) *http.Request {
	const usualFieldCount = 16 // with the forwarding headers
	fields := make(http.Header, usualFieldCount)
	if h.YieldFields != nil {
		h.YieldFields(fields.Add)
	}
	if fields["User-Agent"] == nil {
		fields["User-Agent"] = []string{""} // suppresses Go's default
	}
	host := cmp.Or(h.Host, address)
	target := string(appendTarget(make([]byte, 0, 128), h.Target))
	if strings.HasPrefix(target, "//") { // net/url would take what follows for a host; net/http removes this one again
		target = "//" + host + target
	}
	return &http.Request{
		Method:        h.Method,
		URL:           &url.URL{Scheme: "http", Host: address, Opaque: target},
		Host:          host,
		Proto:         "HTTP/2.0",
		ProtoMajor:    2,
		Header:        fields,
		ContentLength: h.ContentLength,
	}
}

// RoundTripGRPC implements Transport. request.RemoteAddr names the client connection.
func (p *Pool) RoundTripGRPC(request *http.Request) (*http.Response, error) {
	c, release, err := p.connForGRPC(request)
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close() // as RoundTrip would
		}
		return nil, err
	}
	resp, err := c.client.RoundTrip(withBodyHeld(request, c.speaksHTTP2))
	if err != nil {
		release()
		return nil, err
	}
	resp = stall.WatchResponse(request.Context(), resp, c.meter)
	resp.Body = &releasingBody{ReadCloser: resp.Body, release: release}
	return resp, nil
}

// connForGRPC returns the connection for a call, and the function to call when the call has ended. A call whose
// credentials may log in the connection (see header.IsConnectionLogin) gets one that is closed after it.
func (p *Pool) connForGRPC(request *http.Request) (c *http2Conn, release func(), err error) {
	b := borrower{client: request.RemoteAddr, replica: request.URL.Host}
	if header.HasConnectionLogin(request.Header) {
		c = newHTTP2Conn(b)
		return c, func() { _ = c.client.Close() }, p.http2.connect(request.Context(), c)
	}
	c, err = p.http2.acquire(request.Context(), b, ReuseAny)
	// The next caller would have to wait behind the data that an evicted stream has left in the connection.
	return c, func() { p.http2.release(c, !stall.WasEvicted(request.Context())) }, err
}

// releasingBody is a response body that calls release when it is first closed.
type releasingBody struct {
	io.ReadCloser
	release     func()
	releaseOnce sync.Once
}

func (b *releasingBody) Close() error {
	defer b.releaseOnce.Do(b.release)
	return b.ReadCloser.Close()
}
