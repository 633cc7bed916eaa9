package http1

import (
	"net/http"
	"slices"
	"strings"
)

// ResponseParser parses successive responses, reusing its memory. The zero value is ready for use.
type ResponseParser struct {
	response http.Response
	body     Body
	parser   headerParser
}

// Read is like ReadHeader, but also takes the body of a simple response that is entirely in b. That body points into
// b, and size includes it. The response is valid until the next Read. The value slices of its header stay valid.
//
// A simple response has a final status that allows a body, has one Content-Length, and keeps its connection open.
func (r *ResponseParser) Read(b []byte) (resp *http.Response, size int) {
	resp, size = r.ReadHeader(b)
	if resp == nil || resp.Close || resp.ContentLength <= 0 || resp.ContentLength > int64(len(b)-size) {
		return resp, size
	}
	end := size + int(resp.ContentLength)
	resp.Body = r.body.resetTo(b[size:end:end])
	return resp, end
}

// ReadHeader parses the response header at the start of b exactly as http.ReadResponse would, and returns it with
// its size in bytes. Besides the headers of simple responses, it accepts chunked encoding without declared
// trailers (ContentLength is then -1), "Connection: close", and the statuses 204 and 304.
//
// Body is http.NoBody if the response has none, and otherwise nil. If resp is nil, a size of zero means that the
// header is incomplete, and any other size means that http.ReadResponse must parse it.
func (r *ResponseParser) ReadHeader(b []byte) (resp *http.Response, size int) {
	headerEnd, lineCount := findHeaderEnd(b)
	if headerEnd < 0 {
		return nil, 0
	}
	size = headerEnd + len("\r\n")
	line, fields := cutLine(string(b[:headerEnd])) // copied, because the header fields outlive the buffer
	status := parseStatusLine(line)
	if status == 0 {
		return nil, size
	}
	r.parser.valueStorage = nil // not reused, because a proxy puts the value slices into its own response
	header := r.parser.parse(fields, lineCount-1, isSimpleResponseField)
	// net/http derives a missing Cache-Control from Pragma.
	if header == nil || (header["Pragma"] != nil && header["Cache-Control"] == nil) {
		return nil, size
	}
	resp = &r.response
	*resp = http.Response{
		Status:     line[len(statusLinePrefix):],
		StatusCode: status,
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1,
		Header:     header,
		Close:      slices.ContainsFunc(header["Connection"], isClose),
	}
	switch lengths, codings := header["Content-Length"], header["Transfer-Encoding"]; {
	case len(lengths)+len(codings) > 1:
		return nil, size
	case !statusAllowsBody(status) && codings == nil:
	case lengths != nil:
		resp.ContentLength = ParseContentLength(lengths[0])
	case statusAllowsBody(status) && codings != nil:
		resp.ContentLength = -1
		resp.TransferEncoding = codings
		delete(header, "Transfer-Encoding")
	default:
		return nil, size
	}
	if resp.Close {
		delete(header, "Connection")
	}
	if resp.ContentLength == 0 {
		resp.Body = http.NoBody
	}
	return resp, size
}

// statusAllowsBody reports whether a response with this final status may have a body.
func statusAllowsBody(status int) bool {
	return status != http.StatusNoContent && status != http.StatusNotModified
}

const statusLinePrefix = "HTTP/1.1 "

// parseStatusLine returns the status of a line such as `HTTP/1.1 200 OK`. It returns 0 if the line is
// malformed, or the status is informational.
func parseStatusLine(line string) (status int) {
	digits, ok := strings.CutPrefix(line, statusLinePrefix)
	if !ok || len(digits) < 4 || digits[3] != ' ' || !IsPrintable(line) {
		return 0
	}
	status = int(ParseContentLength(digits[:3]))
	if status < http.StatusOK || status > 599 {
		return 0
	}
	return status
}

// isSimpleResponseField reports whether ReadHeader accepts this header field.
func isSimpleResponseField(name, value string) bool {
	switch name {
	case "Content-Length":
		return ParseContentLength(value) >= 0
	case "Connection":
		return isKeepAliveOrClose(value)
	case "Transfer-Encoding":
		return value == "chunked"
	case "Trailer", "Upgrade":
		return false
	}
	return true
}
