package http1

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxHeldBody is how many bytes of a body of unknown length are held back, as in net/http. A body that
	// ends within them is sent with a Content-Length instead of chunked.
	maxHeldBody = 2 << 10
	// writeBufferSize is the size of the buffer in which a response is assembled, in bytes.
	writeBufferSize = 4 << 10
)

var writeBuffers = sync.Pool{New: func() any { b := make([]byte, 0, writeBufferSize); return &b }}

// ResponseWriter writes the response to a simple request exactly as net/http's server would. It implements
// http.ResponseWriter, and supports flushing and deadlines through http.ResponseController. A small response
// is sent in one write. Every response must be finished with End or Drop.
type ResponseWriter struct {
	conn         net.Conn
	shuttingDown *atomic.Bool // see NewResponseWriter
	header       http.Header

	status       int   // 0 until WriteHeader is called
	length       int64 // body length in bytes; -1 if unknown
	written      int64 // body bytes so far
	headerOpen   bool  // the header is unfinished because the body's framing is undecided
	skipSniffing bool  // do not add a detected Content-Type
	hasDate      bool
	chunked      bool
	closeAfter   bool // close the connection after the response
	hasTrailers  bool
	trailers     []string // names declared in the Trailer field

	heldBody    []byte  // the start of a body of unknown length; see maxHeldBody
	pooled      *[]byte // the pooled buffer behind out; nil before first use
	out         []byte  // output not yet written to conn
	err         error   // the first write error
	hasDeadline bool    // the handler has set a deadline, which End must clear
}

// NewResponseWriter returns a writer for one response on conn. If shuttingDown is set when the header is
// finished, the response has "Connection: close" regardless of the handler.
func NewResponseWriter(conn net.Conn, shuttingDown *atomic.Bool) *ResponseWriter {
	return &ResponseWriter{conn: conn, shuttingDown: shuttingDown, header: make(http.Header, 8), length: -1}
}

// Reset prepares the writer for another response after End or Drop, reusing its memory.
func (a *ResponseWriter) Reset() {
	header := a.header
	if len(header) > maxReusedFields {
		header = make(http.Header, 8)
	}
	clear(header)
	*a = ResponseWriter{conn: a.conn, shuttingDown: a.shuttingDown, header: header, length: -1}
}

// Header implements http.ResponseWriter.
func (a *ResponseWriter) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *ResponseWriter) WriteHeader(status int) {
	if a.status != 0 {
		return
	}
	if a.pooled == nil {
		a.pooled = writeBuffers.Get().(*[]byte)
		a.out = (*a.pooled)[:0]
	}
	a.out = appendStatus(a.out, status)
	if status < http.StatusOK { // informational: the final status follows
		for name, values := range a.header {
			if name != "Content-Length" && name != "Transfer-Encoding" {
				a.appendFields(name, values)
			}
		}
		a.out = append(a.out, "\r\n"...)
		a.flush()
		return
	}
	a.status, a.headerOpen = status, true
	a.skipSniffing = !a.allowsBody()
	for name, values := range a.header {
		switch name {
		case "Content-Length":
			a.length = declaredLength(values)
			if a.length < 0 || !a.allowsBody() {
				continue
			}
		case "Transfer-Encoding":
			continue
		case "Connection":
			if len(values) > 0 && values[0] == "close" {
				a.closeAfter = true
				continue
			}
		case "Date":
			a.hasDate = len(values) > 0
		case "Content-Type":
			a.skipSniffing = true
			if status == http.StatusNotModified {
				continue
			}
		case "Content-Encoding":
			a.skipSniffing = a.skipSniffing || len(values) > 0 && values[0] != ""
		case "Trailer":
			a.declareTrailers(values)
		}
		if strings.HasPrefix(name, http.TrailerPrefix) {
			a.hasTrailers = true
			continue
		}
		a.appendFields(name, values)
	}
}

// declaredLength parses the Content-Length that the handler set. It returns -1 if that is missing or invalid.
func declaredLength(values []string) int64 {
	if len(values) == 0 {
		return -1
	}
	if n := Length(values[0]); n >= 0 {
		return n
	}
	n, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || n < 0 {
		return -1
	}
	return n
}

func (a *ResponseWriter) declareTrailers(lists []string) {
	for _, list := range lists {
		for name := range strings.SplitSeq(list, ",") {
			name = strings.TrimSpace(name)
			if name != "" {
				a.hasTrailers, a.trailers = true, append(a.trailers, http.CanonicalHeaderKey(name))
			}
		}
	}
}

// allowsBody reports whether the response's status permits a body.
func (a *ResponseWriter) allowsBody() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// appendFields appends one line per value. It drops a field with an invalid name, which can reach it because
// net/http's client accepts responses with a space in a field name.
func (a *ResponseWriter) appendFields(name string, values []string) {
	for _, c := range []byte(name) {
		if c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == ':' {
			return
		}
	}
	for _, value := range values {
		if value != "" && (value[0] <= ' ' || value[len(value)-1] <= ' ') {
			value = strings.Trim(value, " \t\r\n")
		}
		a.out = AppendField(a.out, name, value)
	}
}

func appendStatus(b []byte, status int) []byte {
	if status == http.StatusOK {
		return append(b, "HTTP/1.1 200 OK\r\n"...)
	}
	b = append(b, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(b, ' ')
	if text := http.StatusText(status); text != "" {
		b = append(b, text...)
	} else {
		b = strconv.AppendInt(append(b, "status code "...), int64(status), 10)
	}
	return append(b, "\r\n"...)
}

// finishHeader chooses the body's framing and ends the header. p is the start of the body, or all of it if
// complete is set.
func (a *ResponseWriter) finishHeader(p []byte, complete bool) {
	a.headerOpen = false
	if !a.skipSniffing && len(p) > 0 {
		a.out = AppendField(a.out, "Content-Type", http.DetectContentType(p))
	}
	if !a.hasDate {
		a.out = append(a.out, dateLine()...)
	}
	switch {
	case !a.allowsBody() || a.length >= 0:
	case complete && !a.hasTrailers:
		a.length = int64(len(p))
		a.out = append(strconv.AppendInt(append(a.out, "Content-Length: "...), a.length, 10), "\r\n"...)
	default:
		a.chunked = true
		a.out = append(a.out, "Transfer-Encoding: chunked\r\n"...)
	}
	a.closeAfter = a.closeAfter || a.shuttingDown.Load()
	if a.closeAfter {
		a.out = append(a.out, "Connection: close\r\n"...)
	}
	a.out = append(a.out, "\r\n"...)
}

// cachedDate is the formatted Date header line for one second.
type cachedDate struct {
	second int64 // Unix time
	line   string
}

var lastDate atomic.Pointer[cachedDate]

// dateLine returns the Date header line for the current time. It is cached per second, because formatting the
// time costs more than the rest of the header.
func dateLine() string {
	now := time.Now()
	last := lastDate.Load()
	if last == nil || last.second != now.Unix() {
		last = &cachedDate{now.Unix(), "Date: " + now.UTC().Format(http.TimeFormat) + "\r\n"}
		lastDate.Store(last)
	}
	return last.line
}

// Write implements http.ResponseWriter.
func (a *ResponseWriter) Write(p []byte) (int, error) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	switch {
	case len(p) == 0:
		return 0, nil
	case !a.allowsBody():
		return 0, http.ErrBodyNotAllowed
	}
	a.written += int64(len(p))
	if a.length >= 0 && a.written > a.length {
		return 0, http.ErrContentLength
	}
	if a.headerOpen && a.length < 0 && a.written <= maxHeldBody {
		a.heldBody = append(a.heldBody, p...)
		return len(p), nil
	}
	a.startBody(p, false)
	a.writeBody(p)
	return len(p), a.err
}

// startBody finishes the header if it is still open, and writes the held part of the body. next is the data
// that will follow, and is used only to detect the content type.
func (a *ResponseWriter) startBody(next []byte, complete bool) {
	if !a.headerOpen {
		return
	}
	held := a.heldBody
	a.heldBody = nil
	if len(held) > 0 {
		next = held
	}
	a.finishHeader(next, complete)
	a.writeBody(held)
}

// writeBody buffers or sends p, as a chunk if the response is chunked.
func (a *ResponseWriter) writeBody(p []byte) {
	if len(p) == 0 {
		return
	}
	if a.chunked {
		a.out = append(strconv.AppendInt(a.out, int64(len(p)), 16), "\r\n"...)
	}
	if len(a.out)+len(p) <= writeBufferSize {
		a.out = append(a.out, p...)
	} else if a.err == nil {
		pieces := net.Buffers{a.out, p}
		_, a.err = pieces.WriteTo(a.conn)
		a.out = a.out[:0]
	}
	if a.chunked {
		a.out = append(a.out, "\r\n"...)
	}
}

// flush sends the buffered output.
func (a *ResponseWriter) flush() {
	if len(a.out) > 0 && a.err == nil {
		_, a.err = a.conn.Write(a.out)
	}
	a.out = a.out[:0]
}

// FlushError sends the header and all buffered data. It is called by http.ResponseController.
func (a *ResponseWriter) FlushError() error {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	a.startBody(nil, false)
	a.flush()
	return a.err
}

// SetReadDeadline sets the connection's read deadline. It is called by http.ResponseController.
func (a *ResponseWriter) SetReadDeadline(t time.Time) error {
	a.hasDeadline = true
	return a.conn.SetReadDeadline(t)
}

// SetWriteDeadline sets the connection's write deadline. It is called by http.ResponseController.
func (a *ResponseWriter) SetWriteDeadline(t time.Time) error {
	a.hasDeadline = true
	return a.conn.SetWriteDeadline(t)
}

// End completes the response, and reports whether the connection can carry another request. The writer must
// not be used afterwards.
func (a *ResponseWriter) End() (reusable bool) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	a.startBody(nil, true)
	if a.chunked {
		a.out = append(a.out, "0\r\n"...)
		for name, values := range a.header {
			if rest, ok := strings.CutPrefix(name, http.TrailerPrefix); ok || slices.Contains(a.trailers, name) {
				a.appendFields(rest, values)
			}
		}
		a.out = append(a.out, "\r\n"...)
	}
	a.flush()
	defer a.Drop()
	if a.hasDeadline && a.conn.SetDeadline(time.Time{}) != nil {
		return false
	}
	return a.err == nil && !a.closeAfter && (!a.allowsBody() || a.length < 0 || a.length == a.written)
}

// errResponseEnded is returned by writes after End or Drop.
var errResponseEnded = errors.New("response has already ended")

// Drop abandons the response and releases its buffer. Later writes are discarded.
func (a *ResponseWriter) Drop() {
	if a.pooled != nil && cap(a.out) <= 4*writeBufferSize {
		*a.pooled = a.out[:0]
		writeBuffers.Put(a.pooled)
	}
	a.pooled, a.out, a.err = nil, nil, errResponseEnded
}
