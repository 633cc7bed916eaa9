package upstream

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// ErrHeader says that an answer's head is none that is passed on: it is no valid HTTP, too large, or no answer to this request.
var ErrHeader = errors.New("no acceptable answer head")

// heads keeps the buffers requests are put together in.
var heads = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// maxKeptHead is the largest buffer that is kept, in bytes.
const maxKeptHead = 64 << 10

// Send implements Exchange: the head is written in one piece.
func (c *Conn) Send(h Head) (sent bool, err error) {
	buffer := heads.Get().(*[]byte)
	b := c.encoder.append((*buffer)[:0], h, c.alone)
	c.method, c.upgrade, c.trailer = h.Method, h.Upgrade, h.Trailer
	n, err := c.Conn.Write(b)
	if cap(b) <= maxKeptHead {
		*buffer = b
		heads.Put(buffer)
	}
	if err != nil {
		return n > 0, fmt.Errorf("sending the request: %w", err)
	}
	return true, nil
}

// Encoder writes requests as Send does. The zero Encoder is ready, and must not be copied after its first use.
type Encoder struct {
	out   []byte                   // the request that is being written
	field func(name, value string) // appends to out; made once
}

// Append adds a request's head to b, and the body that goes out together with the head.
func (e *Encoder) Append(b []byte, h Head) []byte { return e.append(b, h, false) }

// append is Append. alone: the connection is for this request only.
func (e *Encoder) append(b []byte, h Head, alone bool) []byte {
	if e.field == nil {
		e.field = func(name, value string) { e.out = http1.AppendField(e.out, name, value) }
	}
	e.out = appendHead(b, h)
	if alone {
		e.out = append(e.out, "Connection: close\r\n"...)
	}
	if h.Fields != nil {
		h.Fields(e.field)
	}
	b, e.out = append(append(e.out, "\r\n"...), h.Body...), nil
	return b
}

func appendHead(b []byte, h Head) []byte {
	b = append(b, h.Method...)
	b = append(b, ' ')
	b = appendTarget(b, h.Target)
	b = append(b, " HTTP/1.1\r\nHost: "...)
	b = append(b, h.Host...)
	b = append(b, "\r\n"...)
	if h.Upgrade != "" {
		b = http1.AppendField(append(b, "Connection: Upgrade\r\n"...), "Upgrade", h.Upgrade)
	}
	switch {
	case h.Length < 0:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		for name := range h.Trailer {
			b = http1.AppendField(b, "Trailer", name)
		}
	case h.Length > 0 || h.Method == http.MethodPost || h.Method == http.MethodPut || h.Method == http.MethodPatch:
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, h.Length, 10)
		b = append(b, "\r\n"...)
	}
	return b
}

// appendTarget writes what a request line can carry: over HTTP/2 a path comes with no line around it that its bytes could end.
func appendTarget(b []byte, target string) []byte {
	if target == "" || target[0] != '/' {
		b = append(b, '/')
	}
	const digits = "0123456789ABCDEF"
	for i := range len(target) {
		if c := target[i]; c <= ' ' || c == 0x7f {
			b = append(b, '%', digits[c>>4], digits[c&15])
		} else {
			b = append(b, c)
		}
	}
	return b
}

// buffers keeps those that bodies are sent with, of 32 KiB.
var buffers = sync.Pool{New: func() any { b := make([]byte, 32<<10); return &b }}

// chunkRoom is before and behind a piece, for its size and line ends: eight digits are 4 GiB.
const (
	chunkBefore = 10
	chunkBehind = 2
)

// SendBody implements Exchange.
func (c *Conn) SendBody(body io.Reader, length int64) (readErr, writeErr error) {
	pooled := buffers.Get().(*[]byte)
	defer buffers.Put(pooled)
	buffer := *pooled
	if length >= 0 {
		return c.sendPlain(body, length, buffer)
	}
	room := buffer[chunkBefore : len(buffer)-chunkBehind]
	for {
		n, err := body.Read(room)
		if n > 0 {
			if _, err := c.Conn.Write(chunk(buffer, n)); err != nil {
				return nil, fmt.Errorf("sending the body: %w", err)
			}
		}
		switch {
		case err == io.EOF: //nolint:errorlint // a Reader gives EOF itself
			if _, err := c.Conn.Write(lastChunk(c.trailer)); err != nil {
				return nil, fmt.Errorf("ending the body: %w", err)
			}
			return nil, nil
		case err != nil:
			return err, nil
		}
	}
}

// chunk frames the n bytes that are in the buffer behind chunkBefore, in place.
func chunk(buffer []byte, n int) []byte {
	var digits [chunkBefore]byte
	size := append(strconv.AppendInt(digits[:0], int64(n), 16), "\r\n"...)
	from, end := chunkBefore-len(size), chunkBefore+n
	copy(buffer[from:], size)
	copy(buffer[end:], "\r\n")
	return buffer[from : end+chunkBehind]
}

// lastChunk ends a body in chunks, with the fields that follow it.
func lastChunk(trailer http.Header) []byte {
	b := []byte("0\r\n")
	for name, values := range trailer {
		for _, value := range values {
			b = http1.AppendField(b, name, value)
		}
	}
	return append(b, "\r\n"...)
}

func (c *Conn) sendPlain(body io.Reader, length int64, buffer []byte) (readErr, writeErr error) {
	for sent := int64(0); ; {
		n, err := body.Read(buffer)
		sent += int64(n)
		if sent > length {
			return fmt.Errorf("the body is longer than the %d bytes that were announced", length), nil
		}
		if n > 0 {
			if _, err := c.Conn.Write(buffer[:n]); err != nil {
				return nil, fmt.Errorf("sending the body: %w", err)
			}
		}
		switch {
		case err == io.EOF && sent < length: //nolint:errorlint // a Reader gives EOF itself
			return io.ErrUnexpectedEOF, nil
		case err == io.EOF: //nolint:errorlint // as above
			return nil, nil
		case err != nil:
			return err, nil
		}
	}
}

// toHead is what http.ReadResponse wants to know of a request: whether its answer has a body.
var toHead = &http.Request{Method: http.MethodHead}

// Answer implements Exchange.
func (c *Conn) Answer(informed func(*http.Response)) (*http.Response, error) {
	resp, err := c.answer(informed)
	if err != nil && c.used && Ended(c, err) {
		c.pool.ended(c.address)
	}
	return resp, err
}

func (c *Conn) answer(informed func(*http.Response)) (*http.Response, error) {
	var request *http.Request
	if c.method == http.MethodHead {
		request = toHead
	}
	c.left, c.limited, c.broke = c.maxHeader, true, nil
	defer func() { c.limited = false }()
	if request == nil {
		switch _, err := c.r.Peek(1); {
		case err == io.EOF: //nolint:errorlint // a Reader gives EOF itself
			return nil, fmt.Errorf("reading the answer: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return nil, fmt.Errorf("reading the answer: %w", err)
		}
		if resp := http1.ReadResponse(c.r); resp != nil {
			return resp, nil
		}
	}
	for {
		chunkedOnce(c.r)
		resp, err := http.ReadResponse(c.r, request)
		switch {
		case err != nil && c.broke != nil && c.broke != io.EOF: //nolint:errorlint // a Reader gives EOF itself
			// What had come by then may look like a malformed head.
			return nil, fmt.Errorf("reading the answer: %w", c.broke)
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, ErrHeader):
			return nil, fmt.Errorf("reading the answer: %w", err)
		case err != nil:
			return nil, fmt.Errorf("reading the answer: %w: %w", ErrHeader, err)
		case resp.StatusCode == http.StatusSwitchingProtocols && c.upgrade == "":
			return nil, fmt.Errorf("reading the answer: 101 to a request that asked for no upgrade: %w", ErrHeader)
		case resp.StatusCode == http.StatusSwitchingProtocols && !asked(c.upgrade, resp.Header.Get("Upgrade")):
			return nil, fmt.Errorf("reading the answer: a switch to %q where %q was asked for: %w", resp.Header.Get("Upgrade"), c.upgrade, ErrHeader)
		case resp.StatusCode == http.StatusSwitchingProtocols:
			return resp, nil
		case resp.StatusCode < 100 || resp.StatusCode > 999:
			return nil, fmt.Errorf("reading the answer: status %d: %w", resp.StatusCode, ErrHeader)
		case resp.StatusCode < 200:
			informed(resp)
		default:
			return resp, nil
		}
	}
}

// asked says whether each protocol that is switched to is among those that the request has offered.
func asked(offered, taken string) bool {
	for protocol := range strings.SplitSeq(taken, ",") {
		if !header.Listed([]string{offered}, strings.TrimSpace(protocol)) {
			return false
		}
	}
	return true
}

// Silent implements Exchange. It speaks of the request that Answer was last called for.
func (c *Conn) Silent() bool { return c.left == c.maxHeader }

// Detach implements Exchange.
func (c *Conn) Detach() (raw net.Conn, early []byte) {
	early, _ = c.r.Peek(c.r.Buffered()) // of what is there: cannot fail
	early = append(bytes.Clone(early), c.early...)
	c.r = nil // its buffer is as large as all the rest of a silent connection
	return c.Conn, early
}
