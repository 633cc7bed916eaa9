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
	// undecided is how much of a body of unknown length is kept, in bytes, until its end or more of it comes: as net/http does.
	undecided = 2 << 10
	// room is what an answer is put together in before it is written, in bytes.
	room = 4 << 10
)

var rooms = sync.Pool{New: func() any { b := make([]byte, 0, room); return &b }}

// Answer writes the answer to a plain request, as net/http's server would. It is an http.ResponseWriter that can flush and has deadlines
// (http.ResponseController). Small answers are one write. End it, or Drop it.
type Answer struct {
	conn   net.Conn
	ending *atomic.Bool // see NewAnswer
	header http.Header

	status   int   // 0: not said yet
	length   int64 // of the body; -1: unknown
	written  int64 // of the body
	open     bool  // the head has no end yet, because the framing of the body is not decided
	typed    bool  // nothing is to be said of the content's type
	dated    bool
	chunked  bool
	closes   bool     // the connection ends behind the answer
	trailing bool     // fields follow the body
	trailers []string // which were announced by their names

	early  []byte  // the beginning of a body of unknown length
	pooled *[]byte // what out is of; nil before the first use
	out    []byte  // what has not been written yet
	err    error   // of writing
	timed  bool    // somebody has set a deadline
}

// NewAnswer begins an answer on a connection. Where ending is set by the time of its head, the connection ends behind it whatever the handler
// says.
func NewAnswer(conn net.Conn, ending *atomic.Bool) *Answer {
	return &Answer{conn: conn, ending: ending, header: make(http.Header, 8), length: -1}
}

// Reset begins another answer in the memory of an answer that was ended or dropped.
func (a *Answer) Reset() {
	header := a.header
	if len(header) > mostKept {
		header = make(http.Header, 8)
	}
	clear(header)
	*a = Answer{conn: a.conn, ending: a.ending, header: header, length: -1}
}

// Header implements http.ResponseWriter.
func (a *Answer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *Answer) WriteHeader(status int) {
	if a.status != 0 {
		return
	}
	if a.pooled == nil {
		a.pooled = rooms.Get().(*[]byte)
		a.out = (*a.pooled)[:0]
	}
	a.out = appendStatus(a.out, status)
	if status < http.StatusOK { // there will be another
		for name, values := range a.header {
			if name != "Content-Length" && name != "Transfer-Encoding" {
				a.fields(name, values)
			}
		}
		a.out = append(a.out, "\r\n"...)
		a.flush()
		return
	}
	a.status, a.open = status, true
	a.typed = !a.bodied()
	for name, values := range a.header {
		switch name {
		case "Content-Length":
			a.length = lengthOf(values)
			if a.length < 0 || !a.bodied() {
				continue
			}
		case "Transfer-Encoding":
			continue
		case "Connection":
			if len(values) > 0 && values[0] == "close" {
				a.closes = true
				continue
			}
		case "Date":
			a.dated = len(values) > 0
		case "Content-Type":
			a.typed = true
			if status == http.StatusNotModified {
				continue
			}
		case "Content-Encoding":
			a.typed = a.typed || len(values) > 0 && values[0] != ""
		case "Trailer":
			a.announce(values)
		}
		if strings.HasPrefix(name, http.TrailerPrefix) {
			a.trailing = true
			continue
		}
		a.fields(name, values)
	}
}

// lengthOf a body as a handler said it; -1: it did not, or nothing that is a length.
func lengthOf(values []string) int64 {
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

func (a *Answer) announce(lists []string) {
	for _, list := range lists {
		for name := range strings.SplitSeq(list, ",") {
			name = strings.TrimSpace(name)
			if name != "" {
				a.trailing, a.trailers = true, append(a.trailers, http.CanonicalHeaderKey(name))
			}
		}
	}
}

// bodied says whether an answer of this status has a body.
func (a *Answer) bodied() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// fields writes the lines of a field, unless its name is none: net/http takes answers with a blank in a name.
func (a *Answer) fields(name string, values []string) {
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

// frame ends the head. The body begins with p, and whole says that this is all of it.
func (a *Answer) frame(p []byte, whole bool) {
	a.open = false
	if !a.typed && len(p) > 0 {
		a.out = AppendField(a.out, "Content-Type", http.DetectContentType(p))
	}
	if !a.dated {
		a.out = append(a.out, dateLine()...)
	}
	switch {
	case !a.bodied() || a.length >= 0:
	case whole && !a.trailing:
		a.length = int64(len(p))
		a.out = append(strconv.AppendInt(append(a.out, "Content-Length: "...), a.length, 10), "\r\n"...)
	default:
		a.chunked = true
		a.out = append(a.out, "Transfer-Encoding: chunked\r\n"...)
	}
	a.closes = a.closes || a.ending.Load()
	if a.closes {
		a.out = append(a.out, "Connection: close\r\n"...)
	}
	a.out = append(a.out, "\r\n"...)
}

// dated is the field Date of one second.
type dated struct {
	second int64 // unix
	line   string
}

var lastDated atomic.Pointer[dated]

// dateLine is the field Date of now. All answers of a second share one, because writing the time costs more than the rest of a head.
func dateLine() string {
	now := time.Now()
	last := lastDated.Load()
	if last == nil || last.second != now.Unix() {
		last = &dated{now.Unix(), "Date: " + now.UTC().Format(http.TimeFormat) + "\r\n"}
		lastDated.Store(last)
	}
	return last.line
}

// Write implements http.ResponseWriter.
func (a *Answer) Write(p []byte) (int, error) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	switch {
	case len(p) == 0:
		return 0, nil
	case !a.bodied():
		return 0, http.ErrBodyNotAllowed
	}
	a.written += int64(len(p))
	if a.length >= 0 && a.written > a.length {
		return 0, http.ErrContentLength
	}
	if a.open && a.length < 0 && a.written <= undecided {
		a.early = append(a.early, p...)
		return len(p), nil
	}
	a.begin(p, false)
	a.body(p)
	return len(p), a.err
}

// begin the body, if it has not begun. What was kept of it goes out; next comes behind that.
func (a *Answer) begin(next []byte, whole bool) {
	if !a.open {
		return
	}
	early := a.early
	a.early = nil
	if len(early) > 0 {
		next = early
	}
	a.frame(next, whole)
	a.body(early)
}

// body puts a piece of the body out.
func (a *Answer) body(p []byte) {
	if len(p) == 0 {
		return
	}
	if a.chunked {
		a.out = append(strconv.AppendInt(a.out, int64(len(p)), 16), "\r\n"...)
	}
	if len(a.out)+len(p) <= room {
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

// flush writes what there is.
func (a *Answer) flush() {
	if len(a.out) > 0 && a.err == nil {
		_, a.err = a.conn.Write(a.out)
	}
	a.out = a.out[:0]
}

// FlushError implements what http.ResponseController asks for.
func (a *Answer) FlushError() error {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	a.begin(nil, false)
	a.flush()
	return a.err
}

// SetReadDeadline implements what http.ResponseController asks for.
func (a *Answer) SetReadDeadline(t time.Time) error {
	a.timed = true
	return a.conn.SetReadDeadline(t) //nolint:wrapcheck // it is the connection's
}

// SetWriteDeadline implements what http.ResponseController asks for.
func (a *Answer) SetWriteDeadline(t time.Time) error {
	a.timed = true
	return a.conn.SetWriteDeadline(t) //nolint:wrapcheck // it is the connection's
}

// End the answer, which nobody may use from now on. reusable: the connection can carry another request.
func (a *Answer) End() (reusable bool) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	a.begin(nil, true)
	if a.chunked {
		a.out = append(a.out, "0\r\n"...)
		for name, values := range a.header {
			if rest, ok := strings.CutPrefix(name, http.TrailerPrefix); ok || slices.Contains(a.trailers, name) {
				a.fields(rest, values)
			}
		}
		a.out = append(a.out, "\r\n"...)
	}
	a.flush()
	defer a.Drop()
	if a.timed && a.conn.SetDeadline(time.Time{}) != nil {
		return false
	}
	return a.err == nil && !a.closes && (!a.bodied() || a.length < 0 || a.length == a.written)
}

// errOver is what writing to an answer gives that has ended.
var errOver = errors.New("the answer has ended")

// Drop an answer that broke off. What somebody still writes to it goes nowhere.
func (a *Answer) Drop() {
	if a.pooled != nil && cap(a.out) <= 4*room {
		*a.pooled = a.out[:0]
		rooms.Put(a.pooled)
	}
	a.pooled, a.out, a.err = nil, nil, errOver
}
