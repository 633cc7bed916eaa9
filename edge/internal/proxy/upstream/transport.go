package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"time"
)

// Transport delivers requests to replicas. Implementations are safe for concurrent use.
type Transport interface {
	// Open starts an exchange with the replica at address. A *DialError means that the replica could not be
	// reached and nothing was sent.
	Open(ctx context.Context, address string, reuse ReusePolicy) (Exchange, error)
	// OpenH2C is like Open for a replica that speaks HTTP/2 without TLS. The request must not ask for an upgrade.
	OpenH2C(ctx context.Context, address string, reuse ReusePolicy) (Exchange, error)
	// RoundTripGRPC sends a request over HTTP/2 to the host in its URL. It reports dial failures as Open
	// does. It first reads the request's body when the replica has accepted the call, that is, when the header is
	// sent and the replica has shown that it speaks HTTP/2. See also IsRefusal.
	RoundTripGRPC(request *http.Request) (*http.Response, error)
}

// ReusePolicy determines whether a request may use a pooled connection. Reuse is a risk, because a function
// may close an idle connection while the next request is in transit.
type ReusePolicy int

// Values of ReusePolicy.
const (
	// ReuseAny allows any connection. It is for requests that can be retried.
	ReuseAny ReusePolicy = iota
	// ReuseIfReliable is for requests that cannot be retried. It requires a new connection if the replica has
	// recently closed a reused one during a request.
	ReuseIfReliable
	// ReuseNever requires a new connection.
	ReuseNever
)

// ReusePolicyFor returns the policy for a request. Only idempotent methods may be retried (RFC 9110 §9.2.2),
// and only without a body, which can be read just once.
func ReusePolicyFor(method string, hasBody bool) ReusePolicy {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		if !hasBody {
			return ReuseAny
		}
	}
	return ReuseIfReliable
}

// ClosedBeforeResponse reports whether err means that the connection closed before the first byte of a
// response.
func ClosedBeforeResponse(x Exchange, err error) bool {
	return x.NothingReceived() &&
		(errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// Exchange carries one request to a replica and its response back. Call Send and ReadResponse, read the
// response body, and finish with Release or Close. It is for use by one goroutine, except that SendBody may
// run on a second one and Close may be called from any.
type Exchange interface {
	// Send writes the request header. If anyBytesSent is false, a retry is safe.
	Send(h RequestHeader) (anyBytesSent bool, err error)
	// SendBody writes the whole request body, and reports errors in reading it and in writing it separately.
	SendBody(body io.Reader, length int64) (readErr, writeErr error)
	// SetResponseDeadline sets the deadline after which reads fail with os.ErrDeadlineExceeded. now is the
	// approximate current time. A zero deadline means none.
	SetResponseDeadline(now, deadline time.Time) error
	// ReadResponse reads the response header, calling on1xx for each informational response before it. The
	// body is streamed as it is read. Status 101 counts as final; see Detach. The response and its header
	// map are valid until Release. The values in the map stay valid. Its keys are canonical, except as
	// header.KeepsSpelling says.
	ReadResponse(on1xx func(*http.Response)) (*http.Response, error)
	// NothingReceived reports whether no byte of a response has arrived.
	NothingReceived() bool
	// Buffered returns the number of bytes received from the replica but not yet read.
	Buffered() int
	// UnackedBytes returns the number of bytes written that the replica's host has yet to acknowledge, or 0 if that is
	// unknown. It may be called during SendBody.
	UnackedBytes() int
	// ReplicaHasEnded reports whether the replica has closed the exchange after its response, which must have been read
	// to its end. It does not block, and may be called during SendBody.
	ReplicaHasEnded() bool
	// Detach returns the underlying connection after a 101 response, and any bytes already received after its
	// header. The response deadline no longer applies to it.
	Detach() (raw net.Conn, buffered []byte)
	// Release ends the exchange after the response body has been fully read, so that its connection can be
	// reused. It serves no other request if the request's body may be unread (BodyExchange), or if it has carried NTLM
	// or Negotiate credentials.
	Release(resp *http.Response)
	// Close aborts the exchange unless it has been released.
	Close() error
}

// RequestHeader describes the request line and header to send to a replica.
type RequestHeader struct {
	Method string
	// Target is the path and query. It is sent verbatim, except that spaces and control characters are
	// percent-encoded.
	Target string
	Host   string
	// YieldFields, if not nil, yields the header fields other than Host, Upgrade and the body framing.
	YieldFields func(yield func(name, value string))
	// ContentLength is the body's length in bytes, or -1 for a chunked body of unknown length.
	ContentLength int64
	// DeclaresLength sends a Content-Length of 0 with any method, not only with POST, PUT and PATCH.
	DeclaresLength bool
	// Body, if not nil, is the whole body, which is written together with the header. Otherwise use SendBody.
	Body []byte
	// Trailer holds the trailers of a chunked body. Their names are declared in the header, and their values
	// are read once the body has ended.
	Trailer http.Header
	// Upgrade is the value of the Upgrade field, or empty for none.
	Upgrade string
}
