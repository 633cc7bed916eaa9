package upstream

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// ErrInvalidResponse reports a response header that is malformed, too large, or inconsistent with the
// request.
var ErrInvalidResponse = errors.New("invalid response header")

// errLateSurplus replaces the error of net/http, which would quote bytes that may be meant for the previous caller.
var errLateSurplus = errors.New("no status line; check that the function sends no more than its Content-Length, " +
	"and no body after HEAD, 204 or 304")

// headerBuffers recycles the buffers in which requests are encoded.
var headerBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// maxPooledHeaderBufferBytes is the largest buffer that is kept, in bytes.
const maxPooledHeaderBufferBytes = 64 << 10

// Send implements Exchange with a single write.
func (c *Conn) Send(h RequestHeader) (anyBytesSent bool, err error) {
	buffer := headerBuffers.Get().(*[]byte)
	b := c.encoder.appendRequest((*buffer)[:0], h, c.singleUse)
	c.method = h.Method
	c.noteRequest(h.ContentLength)
	c.offeredUpgrade = h.Upgrade
	c.trailer = h.Trailer
	n, err := c.rawSocket.Write(b)
	if cap(b) <= maxPooledHeaderBufferBytes {
		*buffer = b
		headerBuffers.Put(buffer)
	}
	if err != nil {
		return n > 0, fmt.Errorf("sending the request: %w", err)
	}
	return true, nil
}

// Encoder writes requests as Send does. The zero Encoder is ready, and must not be copied after its first use.
type Encoder struct {
	buf         []byte                   // the request that is being encoded
	appendField func(name, value string) // appends to buf; allocated once
	hasLogin    bool                     // see Conn.HasLogin
}

// Append appends the encoded header and h.Body to b.
func (e *Encoder) Append(b []byte, h RequestHeader) []byte { return e.appendRequest(b, h, false) }

// appendRequest implements Append. If singleUse is set, it adds "Connection: close", unless that would abort the
// handshake of a login.
func (e *Encoder) appendRequest(b []byte, h RequestHeader, singleUse bool) []byte {
	if e.appendField == nil {
		e.appendField = func(name, value string) {
			e.buf = http1.AppendField(e.buf, name, value)
			if len(name) == len("Authorization") && strings.EqualFold(name, "Authorization") {
				e.hasLogin = e.hasLogin || header.IsConnectionLogin(value)
			}
		}
	}
	e.buf = appendRequestStart(b, h)
	if h.YieldFields != nil {
		h.YieldFields(e.appendField)
	}
	if _, ok := h.Trailer["Authorization"]; ok { // its value is not known yet
		e.hasLogin = true
	}
	if singleUse && !e.hasLogin {
		e.buf = append(e.buf, "Connection: close\r\n"...)
	}
	b, e.buf = append(append(e.buf, "\r\n"...), h.Body...), nil
	return b
}

// appendRequestStart appends the request line, and the Host, Upgrade and body framing fields.
func appendRequestStart(b []byte, h RequestHeader) []byte {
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
	case h.ContentLength < 0:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
		for name := range h.Trailer {
			b = http1.AppendField(b, "Trailer", name)
		}
	case h.ContentLength > 0, h.DeclaresLength,
		h.Method == http.MethodPost, h.Method == http.MethodPut, h.Method == http.MethodPatch:
		b = append(b, "Content-Length: "...)
		b = strconv.AppendInt(b, h.ContentLength, 10)
		b = append(b, "\r\n"...)
	}
	return b
}

// appendTarget appends the request target, percent-encoding spaces and control characters. A path received
// over HTTP/2 may contain bytes that would end an HTTP/1 request line.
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

// bodyBuffers recycles the 32 KiB buffers used to send bodies.
var bodyBuffers = sync.Pool{New: func() any { b := make([]byte, 32<<10); return &b }}

// Space reserved around a chunk's payload: up to eight hex digits and CRLF before it, and CRLF after it.
const (
	chunkPrefixLen = 10
	chunkSuffixLen = 2
)

// SendBody implements Exchange.
func (c *Conn) SendBody(body io.Reader, length int64) (readErr, writeErr error) {
	pooledBuffer := bodyBuffers.Get().(*[]byte)
	defer bodyBuffers.Put(pooledBuffer)
	buffer := *pooledBuffer
	if length >= 0 {
		return c.sendFixedLength(body, length, buffer)
	}
	payload := buffer[chunkPrefixLen : len(buffer)-chunkSuffixLen]
	for {
		n, err := body.Read(payload)
		if n > 0 {
			c.requestBodyBytes.Add(int64(n))
			if _, err := c.Conn.Write(frameChunk(buffer, n)); err != nil {
				return nil, fmt.Errorf("sending the body: %w", err)
			}
		}
		switch {
		case err == io.EOF: // Read returns io.EOF unwrapped
			if _, err := c.Conn.Write(lastChunk(c.trailer)); err != nil {
				return nil, fmt.Errorf("ending the body: %w", err)
			}
			return nil, nil
		case err != nil:
			return err, nil
		}
	}
}

// frameChunk adds chunk framing, in place, around the n bytes at buffer[chunkPrefixLen:].
func frameChunk(buffer []byte, n int) []byte {
	var digits [chunkPrefixLen]byte
	sizeLine := append(strconv.AppendInt(digits[:0], int64(n), 16), "\r\n"...)
	start, end := chunkPrefixLen-len(sizeLine), chunkPrefixLen+n
	copy(buffer[start:], sizeLine)
	copy(buffer[end:], "\r\n")
	return buffer[start : end+chunkSuffixLen]
}

// lastChunk returns the terminating chunk followed by the trailers.
func lastChunk(trailer http.Header) []byte {
	b := []byte("0\r\n")
	for name, values := range trailer {
		for _, value := range values {
			b = http1.AppendField(b, name, value)
		}
	}
	return append(b, "\r\n"...)
}

func (c *Conn) sendFixedLength(body io.Reader, length int64, buffer []byte) (readErr, writeErr error) {
	for sentBytes := int64(0); ; {
		n, err := body.Read(buffer)
		sentBytes += int64(n)
		if sentBytes > length {
			return fmt.Errorf("the body is longer than its declared length of %d bytes", length), nil
		}
		if n > 0 {
			if _, err := c.Conn.Write(buffer[:n]); err != nil {
				return nil, fmt.Errorf("sending the body: %w", err)
			}
		}
		switch {
		case err == io.EOF && sentBytes < length: // Read returns io.EOF unwrapped
			return io.ErrUnexpectedEOF, nil
		case err == io.EOF:
			return nil, nil
		case err != nil:
			return err, nil
		}
	}
}

// headRequest tells http.ReadResponse that the response has no body.
var headRequest = &http.Request{Method: http.MethodHead}

// ReadResponse implements Exchange.
func (c *Conn) ReadResponse(on1xx func(*http.Response)) (*http.Response, error) {
	resp, err := c.readFinalResponse(on1xx)
	if err != nil && c.wasReused && !c.HasLogin() && ClosedBeforeResponse(c, err) {
		c.pool.markUnreliable(c.address)
	}
	if err == nil {
		c.noteResponse(resp)
	}
	return resp, err
}

func (c *Conn) readFinalResponse(on1xx func(*http.Response)) (*http.Response, error) {
	var request *http.Request
	if c.method == http.MethodHead {
		request = headRequest
	}
	c.headerBytesLeft = c.maxHeaderBytes
	c.readingHeader = true
	c.headerErr = nil
	defer func() { c.readingHeader = false }()
	if request == nil {
		switch _, err := c.reader.Peek(1); {
		case err == io.EOF: // Read returns io.EOF unwrapped
			return nil, fmt.Errorf("reading the response: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return nil, fmt.Errorf("reading the response: %w", err)
		}
		buffered, _ := c.reader.Peek(c.reader.Buffered()) // cannot fail for buffered bytes
		if resp, size := c.parser.Read(buffered); resp != nil {
			ScanHeader(buffered).Restore(resp.Header)
			_, _ = c.reader.Discard(size) // cannot fail either
			if resp.Body == nil {
				resp.Body = c.streamBody(resp, len(buffered) == c.reader.Size())
			}
			return resp, nil
		}
	}
	for {
		resp, err := c.readWithNetHTTP(request)
		switch {
		case err != nil && c.headerErr != nil && c.headerErr != io.EOF: //nolint:errorlint // Read returns io.EOF unwrapped
			// The parse error may only be a symptom of the failed read.
			return nil, fmt.Errorf("reading the response: %w", c.headerErr)
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, ErrInvalidResponse):
			return nil, fmt.Errorf("reading the response: %w", err)
		case err != nil:
			return nil, fmt.Errorf("reading the response: %w: %w", ErrInvalidResponse, err)
		case resp.StatusCode == http.StatusSwitchingProtocols && c.offeredUpgrade == "":
			return nil, fmt.Errorf("reading the response: status 101 without an upgrade request: %w", ErrInvalidResponse)
		case resp.StatusCode == http.StatusSwitchingProtocols && !wasOffered(c.offeredUpgrade, resp.Header.Get("Upgrade")):
			return nil, fmt.Errorf("reading the response: upgraded to %q instead of the requested %q: %w",
				resp.Header.Get("Upgrade"), c.offeredUpgrade, ErrInvalidResponse)
		case resp.StatusCode == http.StatusSwitchingProtocols:
			return resp, nil
		case resp.StatusCode < 100 || resp.StatusCode > 999:
			return nil, fmt.Errorf("reading the response: status %d: %w", resp.StatusCode, ErrInvalidResponse)
		case resp.StatusCode < 200:
			on1xx(resp)
		default:
			return resp, nil
		}
	}
}

// readWithNetHTTP reads the next response header with http.ReadResponse, and undoes what that changes.
func (c *Conn) readWithNetHTTP(request *http.Request) (*http.Response, error) {
	if isBufferFull := dedupeChunkedField(c.reader); isBufferFull && c.reader.Size() < c.maxHeaderBytes {
		c.growReader()
		dedupeChunkedField(c.reader)
	}
	buffered, _ := c.reader.Peek(c.reader.Buffered()) // cannot fail
	if c.wasReused && len(buffered) >= len("HTTP/") && !bytes.HasPrefix(buffered, []byte("HTTP/")) {
		return nil, errLateSurplus
	}
	details := ScanHeader(buffered)
	resp, err := http.ReadResponse(c.reader, request)
	if err != nil {
		return nil, err
	}
	details.Restore(resp.Header)
	if resp.Body != http.NoBody {
		resp.Body = c.streamBody(resp, len(buffered) == c.reader.Size())
	}
	return resp, nil
}

// growReader replaces the reader with one that has room for the largest header, and moves the unread bytes there.
func (c *Conn) growReader() {
	buffered, _ := c.reader.Peek(c.reader.Buffered()) // cannot fail
	c.prefetched = slices.Concat(buffered, c.prefetched)
	c.headerBytesLeft += len(buffered)
	c.reader = bufio.NewReaderSize((*headerLimitReader)(c), c.maxHeaderBytes)
}

// wasOffered reports whether every protocol that the response selected was offered by the request.
func wasOffered(offered, selected string) bool {
	for protocol := range strings.SplitSeq(selected, ",") {
		if !header.ContainsToken([]string{offered}, strings.TrimSpace(protocol)) {
			return false
		}
	}
	return true
}

// NothingReceived implements Exchange. It refers to the last call of ReadResponse.
func (c *Conn) NothingReceived() bool { return c.headerBytesLeft == c.maxHeaderBytes }

// Detach implements Exchange.
func (c *Conn) Detach() (raw net.Conn, buffered []byte) {
	_ = c.SetResponseDeadline(time.Time{}, time.Time{}) // the next read reports a closed connection
	buffered, _ = c.reader.Peek(c.reader.Buffered())    // cannot fail
	buffered = append(bytes.Clone(buffered), c.prefetched...)
	if c.reader.Size() == readBufferSize {
		c.reader.Reset(nil)
		detachedReaders.Put(c.reader)
	}
	c.rawSocket = nil
	c.parser = http1.ResponseParser{}
	c.chunkedBody = chunkedBody{}
	c.reader = nil // keeping the buffer would double the memory of an idle tunnel
	return c.Conn, buffered
}
