// Package upstream owns the connections to functions, and is the one way to call a replica: sync calls, async deliveries and events
// all go through a Carrier. Pool is the carrier to replicas that listen on an address.
//
// Pool speaks HTTP/1.1 over connections of its own: one request at a time on each, written and read by the goroutine that serves the
// caller. net/http's Transport needs two goroutines and a dozen channel operations for the same, which is half of what a proxied call
// costs (ADR 18). Only gRPC, which needs HTTP/2, is left to net/http.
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

// Carrier takes requests to replicas that are reached in one way. Safe for concurrent use.
type Carrier interface {
	// Open begins an exchange with the replica at the address of its lease, on a connection as it is wanted. A *DialError says that the
	// replica could not be reached, so that nothing was sent.
	Open(ctx context.Context, address string, want Connection) (Exchange, error)
	// GRPC sends a request that needs HTTP/2 all the way. The address is the host of its URL. Errors are those of Open, too.
	GRPC(request *http.Request) (*http.Response, error)
}

// Connection says which connection a request wants. A function may close one that it was used on before at any moment, also while the next
// request is on its way there.
type Connection int

// Values of Connection.
const (
	// Any connection will do: the request can be sent again.
	Any Connection = iota
	// Sure is for a request that cannot be sent again: a new connection where the replica has lately ended used ones under a request.
	Sure
	// Fresh is one that has not been used before.
	Fresh
)

// WantedBy a request by this method, with a body or without. RFC 9110 §9.2.2 allows to repeat what is idempotent, and a body can be read
// only once.
func WantedBy(method string, body bool) Connection {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		if !body {
			return Any
		}
	}
	return Sure
}

// Ended says whether an exchange failed because its connection ended, and before a byte of an answer had come.
func Ended(x Exchange, err error) bool {
	return x.Silent() && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// Exchange carries one request to a replica and the answer back: Send, Answer, the body of the answer, and Done or Close. One goroutine
// uses it; SendBody may run on another, and Close may be called from any.
type Exchange interface {
	// Send writes the head of the request. sent is false where the replica has not seen a byte of it, so that it may be sent again.
	Send(h Head) (sent bool, err error)
	// SendBody writes the body as the head has announced it, until its end. readErr is what reading the body failed with, writeErr what
	// writing did.
	SendBody(body io.Reader, length int64) (readErr, writeErr error)
	// AnswerUntil bounds the wait for the next bytes of the answer; now is the time, about. The zero deadline: no bound. What is late
	// fails with os.ErrDeadlineExceeded.
	AnswerUntil(now, deadline time.Time) error
	// Answer reads the head of the answer; informed is called with each 1xx answer before it. The body of the answer is read from the
	// replica as its reader asks for it. An answer of status 101 is the last: see Detach.
	Answer(informed func(*http.Response)) (*http.Response, error)
	// Silent says that not a byte of an answer has come.
	Silent() bool
	// Buffered is how many bytes have come from the replica that were not read yet.
	Buffered() int
	// Detach gives the connection itself, after a 101. early has come behind the answer already.
	Detach() (raw net.Conn, early []byte)
	// Done ends the exchange after the body of the answer was read to its end.
	Done(answer *http.Response)
	// Close breaks the exchange off, unless it is done.
	Close() error
}

// Head of a request, as it is written.
type Head struct {
	Method string
	// Target is path and query, and goes out byte for byte, but for bytes that would end it: they are percent-encoded.
	Target string
	Host   string
	// Fields calls yield with each header field, line by line. Host, the framing of the body and Upgrade are not among them. Nil: there
	// are none.
	Fields func(yield func(name, value string))
	// Length of the body in bytes; 0: there is none; -1: unknown, it is sent in chunks.
	Length int64
	// Body is a whole body of Length bytes that goes out together with the head. Nil: SendBody sends the body.
	Body []byte
	// Trailer has the fields that follow a body of unknown length. Their names are announced, and their values read when the body has
	// come to its end. Empty: none follow.
	Trailer http.Header
	// Upgrade lists the protocols the connection may be switched to, as the field has them; empty: none.
	Upgrade string
}
