package upstream

import (
	"bufio"
	"bytes"
)

// dedupeChunkedField removes repeated "Transfer-Encoding: chunked" lines from the header that r reads next.
// Applications that relay another server's response often send the field twice while framing the body once,
// and http.ReadResponse rejects that. Other codings, and headers larger than r's buffer, are left unchanged.
func dedupeChunkedField(r *bufio.Reader) {
	if prefix, _ := r.Peek(len("HTTP/1.")); string(prefix) != "HTTP/1." {
		return // here and at the failed Peek below, http.ReadResponse will report the error
	}
	sawChunked := false
	for lineStart := 0; ; {
		buf, _ := r.Peek(r.Buffered()) // cannot fail
		n := bytes.IndexByte(buf[lineStart:], '\n')
		// The byte after a line is needed to detect a continuation line. Only the final blank line has none.
		if lineEnd := lineStart + n + 1; n < 0 || lineEnd == len(buf) && !isBlankLine(buf[lineStart:lineEnd]) {
			if _, err := r.Peek(len(buf) + 1); err != nil {
				return
			}
			continue
		} else if line := buf[lineStart:lineEnd]; isBlankLine(line) {
			return
		} else if !isChunkedField(line) || buf[lineEnd] == ' ' || buf[lineEnd] == '\t' {
			lineStart = lineEnd
		} else if !sawChunked {
			sawChunked, lineStart = true, lineEnd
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
