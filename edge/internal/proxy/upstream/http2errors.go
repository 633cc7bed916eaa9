package upstream

import (
	"errors"
	"fmt"
	"strings"
)

// codeRefusedStream is the HTTP/2 error code REFUSED_STREAM.
const codeRefusedStream = 7

// streamError has the fields of net/http's unexported error for a reset stream, which errors.As converts to any
// struct of this shape.
type streamError struct {
	StreamID uint32
	Code     uint32
	Cause    error
}

func (e streamError) Error() string { return fmt.Sprintf("stream reset with code %d", e.Code) }

// ResetCode returns the HTTP/2 error code with which the stream of a gRPC call was reset, if that caused err.
func ResetCode(err error) (code uint32, ok bool) {
	var reset streamError
	ok = errors.As(err, &reset)
	return reset.Code, ok
}

// IsRefusal reports whether an error of RoundTripGRPC guarantees that the replica has not processed the call
// (RFC 9113 section 8.7), although some of it may have been sent.
func IsRefusal(err error) bool {
	if code, ok := ResetCode(err); ok {
		return code == codeRefusedStream
	}
	// net/http exports none of these errors. In the second and third case, nothing was sent.
	text := err.Error()
	return text == "http2: Transport received Server's graceful shutdown GOAWAY" ||
		text == "http2: client conn not usable" ||
		text == "http2: client conn could not be established" ||
		strings.HasPrefix(text, "http2: Transport received GOAWAY from server")
}
