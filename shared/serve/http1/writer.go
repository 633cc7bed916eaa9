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
func (w *ResponseWriter) Reset() {
	header := w.header
	if len(header) > maxReusedFields {
		header = make(http.Header, 8)
	}
	clear(header)
	*w = ResponseWriter{conn: w.conn, shuttingDown: w.shuttingDown, header: header, length: -1}
}

// Header implements http.ResponseWriter.
func (w *ResponseWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *ResponseWriter) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	if w.pooled == nil {
		w.pooled = writeBuffers.Get().(*[]byte)
		w.out = (*w.pooled)[:0]
	}
	w.out = appendStatus(w.out, status)
	if status < http.StatusOK { // informational: the final status follows
		for name, values := range w.header {
			if name != "Content-Length" && name != "Transfer-Encoding" {
				w.appendFields(name, values)
			}
		}
		w.out = append(w.out, "\r\n"...)
		w.flush()
		return
	}
	w.status, w.headerOpen = status, true
	w.skipSniffing = !w.allowsBody()
	for name, values := range w.header {
		switch name {
		case "Content-Length":
			w.length = declaredLength(values)
			if w.length < 0 || !w.allowsBody() {
				continue
			}
		case "Transfer-Encoding":
			continue
		case "Connection":
			if len(values) > 0 && values[0] == "close" {
				w.closeAfter = true
				continue
			}
		case "Date":
			w.hasDate = len(values) > 0
		case "Content-Type":
			w.skipSniffing = true
			if status == http.StatusNotModified {
				continue
			}
		case "Content-Encoding":
			w.skipSniffing = w.skipSniffing || len(values) > 0 && values[0] != ""
		case "Trailer":
			w.declareTrailers(values)
		}
		if strings.HasPrefix(name, http.TrailerPrefix) {
			w.hasTrailers = true
			continue
		}
		w.appendFields(name, values)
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

func (w *ResponseWriter) declareTrailers(lists []string) {
	for _, list := range lists {
		for name := range strings.SplitSeq(list, ",") {
			name = strings.TrimSpace(name)
			if name != "" {
				w.hasTrailers, w.trailers = true, append(w.trailers, http.CanonicalHeaderKey(name))
			}
		}
	}
}

// allowsBody reports whether the response's status permits a body.
func (w *ResponseWriter) allowsBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// appendFields appends one line per value. It drops a field with an invalid name, which can reach it because
// net/http's client accepts responses with a space in a field name.
func (w *ResponseWriter) appendFields(name string, values []string) {
	for _, c := range []byte(name) {
		if c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == ':' {
			return
		}
	}
	for _, value := range values {
		if value != "" && (value[0] <= ' ' || value[len(value)-1] <= ' ') {
			value = strings.Trim(value, " \t\r\n")
		}
		w.out = AppendField(w.out, name, value)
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
func (w *ResponseWriter) finishHeader(p []byte, complete bool) {
	w.headerOpen = false
	if !w.skipSniffing && len(p) > 0 {
		w.out = AppendField(w.out, "Content-Type", http.DetectContentType(p))
	}
	if !w.hasDate {
		w.out = append(w.out, dateLine()...)
	}
	switch {
	case !w.allowsBody() || w.length >= 0:
	case complete && !w.hasTrailers:
		w.length = int64(len(p))
		w.out = append(strconv.AppendInt(append(w.out, "Content-Length: "...), w.length, 10), "\r\n"...)
	default:
		w.chunked = true
		w.out = append(w.out, "Transfer-Encoding: chunked\r\n"...)
	}
	w.closeAfter = w.closeAfter || w.shuttingDown.Load()
	if w.closeAfter {
		w.out = append(w.out, "Connection: close\r\n"...)
	}
	w.out = append(w.out, "\r\n"...)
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
func (w *ResponseWriter) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	switch {
	case len(p) == 0:
		return 0, nil
	case !w.allowsBody():
		return 0, http.ErrBodyNotAllowed
	}
	w.written += int64(len(p))
	if w.length >= 0 && w.written > w.length {
		return 0, http.ErrContentLength
	}
	if w.headerOpen && w.length < 0 && w.written <= maxHeldBody {
		w.heldBody = append(w.heldBody, p...)
		return len(p), nil
	}
	w.startBody(p, false)
	w.writeBody(p)
	return len(p), w.err
}

// startBody finishes the header if it is still open, and writes the held part of the body. next is the data
// that will follow, and is used only to detect the content type.
func (w *ResponseWriter) startBody(next []byte, complete bool) {
	if !w.headerOpen {
		return
	}
	held := w.heldBody
	w.heldBody = nil
	if len(held) > 0 {
		next = held
	}
	w.finishHeader(next, complete)
	w.writeBody(held)
}

// writeBody buffers or sends p, as a chunk if the response is chunked.
func (w *ResponseWriter) writeBody(p []byte) {
	if len(p) == 0 {
		return
	}
	if w.chunked {
		w.out = append(strconv.AppendInt(w.out, int64(len(p)), 16), "\r\n"...)
	}
	if len(w.out)+len(p) <= writeBufferSize {
		w.out = append(w.out, p...)
	} else if w.err == nil {
		pieces := net.Buffers{w.out, p}
		_, w.err = pieces.WriteTo(w.conn)
		w.out = w.out[:0]
	}
	if w.chunked {
		w.out = append(w.out, "\r\n"...)
	}
}

// flush sends the buffered output.
func (w *ResponseWriter) flush() {
	if len(w.out) > 0 && w.err == nil {
		_, w.err = w.conn.Write(w.out)
	}
	w.out = w.out[:0]
}

// FlushError sends the header and all buffered data. It is called by http.ResponseController.
func (w *ResponseWriter) FlushError() error {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	w.startBody(nil, false)
	w.flush()
	return w.err
}

// SetReadDeadline sets the connection's read deadline. It is called by http.ResponseController.
func (w *ResponseWriter) SetReadDeadline(t time.Time) error {
	w.hasDeadline = true
	return w.conn.SetReadDeadline(t)
}

// SetWriteDeadline sets the connection's write deadline. It is called by http.ResponseController.
func (w *ResponseWriter) SetWriteDeadline(t time.Time) error {
	w.hasDeadline = true
	return w.conn.SetWriteDeadline(t)
}

// End completes the response, and reports whether the connection can carry another request. The writer must
// not be used afterwards.
func (w *ResponseWriter) End() (reusable bool) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	w.startBody(nil, true)
	if w.chunked {
		w.out = append(w.out, "0\r\n"...)
		for name, values := range w.header {
			if rest, ok := strings.CutPrefix(name, http.TrailerPrefix); ok || slices.Contains(w.trailers, name) {
				w.appendFields(rest, values)
			}
		}
		w.out = append(w.out, "\r\n"...)
	}
	w.flush()
	defer w.Drop()
	if w.hasDeadline && w.conn.SetDeadline(time.Time{}) != nil {
		return false
	}
	return w.err == nil && !w.closeAfter && (!w.allowsBody() || w.length < 0 || w.length == w.written)
}

// errResponseEnded is returned by writes after End or Drop.
var errResponseEnded = errors.New("response has already ended")

// Drop abandons the response and releases its buffer. Later writes are discarded.
func (w *ResponseWriter) Drop() {
	if w.pooled != nil && cap(w.out) <= 4*writeBufferSize {
		*w.pooled = w.out[:0]
		writeBuffers.Put(w.pooled)
	}
	w.pooled, w.out, w.err = nil, nil, errResponseEnded
}
