package upstream

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"net/http"
)

// dedupeChunkedField removes repeated "Transfer-Encoding: chunked" lines from the header that r reads next.
// Applications that relay another server's response often send the field twice while framing the body once,
// and http.ReadResponse rejects that. Other codings are left unchanged.
//
// It reads the whole header into r's buffer, and reports whether that buffer is too small for it.
func dedupeChunkedField(r *bufio.Reader) (isBufferFull bool) {
	if prefix, _ := r.Peek(len("HTTP/1.")); string(prefix) != "HTTP/1." {
		return false // here and at the failed Peek below, http.ReadResponse will report the error
	}
	sawChunked := false
	for lineStart := 0; ; {
		buf, _ := r.Peek(r.Buffered()) // cannot fail
		n := bytes.IndexByte(buf[lineStart:], '\n')
		// The byte after a line is needed to detect a continuation line. Only the final blank line has none.
		if lineEnd := lineStart + n + 1; n < 0 || (lineEnd == len(buf) && !isBlankLine(buf[lineStart:lineEnd])) {
			if _, err := r.Peek(len(buf) + 1); err != nil {
				return errors.Is(err, bufio.ErrBufferFull)
			}
			continue
		} else if line := buf[lineStart:lineEnd]; isBlankLine(line) {
			return false
		} else if !isChunkedField(line) || buf[lineEnd] == ' ' || buf[lineEnd] == '\t' {
			lineStart = lineEnd
		} else if !sawChunked {
			sawChunked = true
			lineStart = lineEnd
		} else { // drop the line by shifting the preceding bytes over it
			copy(buf[lineEnd-lineStart:lineEnd], buf[:lineStart])
			_, _ = r.Discard(lineEnd - lineStart) // cannot fail
		}
	}
}

func isBlankLine(line []byte) bool { return len(bytes.TrimRight(line, "\r\n")) == 0 }

func isChunkedField(line []byte) bool {
	name, value, _ := bytes.Cut(line, []byte(":"))
	return bytes.EqualFold(name, []byte("Transfer-Encoding")) && bytes.EqualFold(bytes.TrimSpace(value), []byte("chunked"))
}

// chunkedBody is the body of a chunked response. It replaces that of net/http, so that goroutines accept the same
// bodies as the event loop.
type chunkedBody struct {
	reader   io.Reader
	response *http.Response
	decoder  ChunkDecoder
	err      error // io.EOF after the last chunk
}

// Read returns all chunks that have arrived and fit into p. At the end of the body it sets the response's Trailer.
func (b *chunkedBody) Read(p []byte) (n int, err error) {
	for n == 0 && len(p) > 0 && b.err == nil {
		n, b.err = b.readAndDecode(p)
	}
	return n, b.err
}

func (b *chunkedBody) readAndDecode(p []byte) (int, error) {
	n, readErr := b.reader.Read(p)
	payload, hasExtraBytes, err := b.decoder.Decode(p[:n])
	if b.decoder.IsDone() {
		b.response.Close = b.response.Close || hasExtraBytes
		if b.response.Trailer == nil {
			b.response.Trailer = b.decoder.Trailer
		} else {
			maps.Copy(b.response.Trailer, b.decoder.Trailer)
		}
		return copy(p, payload), io.EOF
	}
	if readErr == io.EOF { // Read returns io.EOF unwrapped
		readErr = io.ErrUnexpectedEOF
	}
	return copy(p, payload), cmp.Or(err, readErr)
}

// Close does nothing. The connection is closed unless the body was read to its end.
func (b *chunkedBody) Close() error { return nil }
