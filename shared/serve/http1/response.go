package http1

import (
	"bufio"
	"net/http"
	"strings"
)

// ReadResponse parses a simple response that is entirely in r's buffer, exactly as http.ReadResponse would.
// If the response is incomplete or not simple, it consumes nothing and returns nil, and http.ReadResponse
// must parse it.
//
// A simple response has a final status that allows a body, has one Content-Length, and keeps its connection
// open. Its body points into r's buffer, and is valid only until the next read from r.
func ReadResponse(r *bufio.Reader) *http.Response {
	buffered, _ := r.Peek(r.Buffered()) // cannot fail for buffered bytes
	resp, size := new(ResponseParser).Read(buffered)
	if resp != nil {
		_, _ = r.Discard(size) // cannot fail either
	}
	return resp
}

// ResponseParser is the preferred name of Responses.
type ResponseParser = Responses

// Responses parses successive responses, reusing its memory. The zero value is ready for use.
type Responses struct {
	response http.Response
	body     Body
	parser   headerParser
}

// Read is like ReadResponse for the response at the start of b, and also returns its size in bytes. A nil
// response with a positive size is simple but incomplete. The response is valid until the next Read, and its
// body points into b.
func (r *Responses) Read(b []byte) (resp *http.Response, size int) {
	headerEnd, lineCount := findHeaderEnd(b)
	if headerEnd < 0 {
		return nil, 0
	}
	line, fields := cutLine(string(b[:headerEnd])) // copied, because the header fields outlive the buffer
	status := parseStatusLine(line)
	if status == 0 {
		return nil, 0
	}
	header := r.parser.parse(fields, lineCount-1, isSimpleResponseField)
	lengths := header["Content-Length"]
	if len(lengths) != 1 {
		return nil, 0
	}
	length, bodyStart := ParseContentLength(lengths[0]), headerEnd+len("\r\n")
	size = bodyStart + int(length)
	if length > int64(len(b)-bodyStart) {
		return nil, size
	}
	r.response = http.Response{
		Status: line[len(statusLinePrefix):], StatusCode: status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: header, ContentLength: length, Body: http.NoBody,
	}
	if length > 0 {
		r.response.Body = r.body.resetTo(b[bodyStart:size:size])
	}
	return &r.response, size
}

const statusLinePrefix = "HTTP/1.1 "

// parseStatusLine returns the status of a line such as `HTTP/1.1 200 OK`. It returns 0 if the line is
// malformed, or the status is informational or never has a body.
func parseStatusLine(line string) (status int) {
	digits, ok := strings.CutPrefix(line, statusLinePrefix)
	if !ok || len(digits) < 4 || digits[3] != ' ' || !IsPrintable(line) {
		return 0
	}
	status = int(ParseContentLength(digits[:3]))
	if status < http.StatusOK || status > 599 || status == http.StatusNoContent || status == http.StatusNotModified {
		return 0
	}
	return status
}

// isSimpleResponseField reports whether a simple response may have this header field.
func isSimpleResponseField(name, value string) bool {
	switch name {
	case "Content-Length":
		return ParseContentLength(value) >= 0
	case "Connection":
		return strings.EqualFold(value, "keep-alive") // nginx and Node send this in every response
	case "Transfer-Encoding", "Trailer", "Upgrade", "Pragma": // net/http derives Cache-Control from Pragma
		return false
	}
	return true
}
