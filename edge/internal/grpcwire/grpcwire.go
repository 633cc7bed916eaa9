// Package grpcwire holds what the edge knows of the gRPC protocol: how to recognize a call, and how to report an
// error so that gRPC clients understand it.
package grpcwire

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// ContentType is the media type of gRPC. A suffix such as "+proto" may follow it.
const ContentType = "application/grpc"

// IsCall reports whether r is a gRPC call. Such a call needs HTTP/2 end to end, with trailers and full duplex.
// The variants over HTTP/1 (gRPC-Web, Connect) need nothing special.
func IsCall(r *http.Request) bool { return r.ProtoMajor == 2 && HasContentType(r.Header) }

// HasContentType reports whether header declares gRPC messages.
func HasContentType(header http.Header) bool {
	suffix, ok := strings.CutPrefix(header.Get("Content-Type"), ContentType)
	return ok && (suffix == "" || suffix[0] == '+' || suffix[0] == ';')
}

// The status codes of gRPC that the edge uses.
const (
	codeCanceled          = 1
	codeUnknown           = 2
	codeDeadlineExceeded  = 4
	codePermissionDenied  = 7
	codeResourceExhausted = 8
	codeUnimplemented     = 12
	codeInternal          = 13
	codeUnavailable       = 14
	codeUnauthenticated   = 16
)

// codeFor returns the gRPC status for an HTTP status. Where gRPC clients derive a code from the HTTP status
// themselves, it is that code, except that a timeout is not UNAVAILABLE, which invites a retry.
func codeFor(httpStatus int) int {
	switch httpStatus {
	case http.StatusUnauthorized:
		return codeUnauthenticated
	case http.StatusForbidden:
		return codePermissionDenied
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return codeUnimplemented
	case http.StatusRequestTimeout, http.StatusGatewayTimeout:
		return codeDeadlineExceeded
	case http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		return codeResourceExhausted
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable:
		return codeUnavailable
	case http.StatusBadRequest, http.StatusInternalServerError, http.StatusLoopDetected:
		return codeInternal
	}
	return codeUnknown
}

// maxMessageBytes caps the text of grpc-message, because clients accept only 8 KiB of metadata by default and the
// encoding can triple the size.
const maxMessageBytes = 2 << 10

// SetStatus adds grpc-status and grpc-message for p to header. prefix is http.TrailerPrefix if the response has
// begun, and empty otherwise. A status from SetResetStatus takes precedence.
func SetStatus(header http.Header, prefix string, p problem.Problem) {
	text := p.Title + " (" + p.Type + ")"
	if detail := p.Text(); detail != "" {
		text += ": " + detail
	}
	text = truncate.ValidPrefix(text, maxMessageBytes)
	if header[prefix+"Grpc-Status"] == nil {
		header[prefix+"Grpc-Status"] = []string{strconv.Itoa(codeFor(p.Status))}
	}
	header[prefix+"Grpc-Message"] = []string{percentEncode(strings.TrimSpace(text))}
}

// codesByResetCode holds the HTTP/2 error codes that gRPC does not map to INTERNAL.
var codesByResetCode = map[uint32]int{
	0x7: codeUnavailable,       // REFUSED_STREAM
	0x8: codeCanceled,          // CANCEL
	0xb: codeResourceExhausted, // ENHANCE_YOUR_CALM
	0xc: codePermissionDenied,  // INADEQUATE_SECURITY
}

// SetResetStatus adds the grpc-status that clients derive from a stream's reset with an HTTP/2 error code. prefix is
// as for SetStatus.
func SetResetStatus(header http.Header, prefix string, resetCode uint32) {
	header[prefix+"Grpc-Status"] = []string{strconv.Itoa(cmp.Or(codesByResetCode[resetCode], codeInternal))}
}

// percentEncode escapes "%" and every byte that is not printable ASCII.
func percentEncode(text string) string {
	var encoded strings.Builder
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&encoded, "%%%02X", c)
		} else {
			encoded.WriteByte(c)
		}
	}
	return encoded.String()
}
