package upstream

import (
	"bufio"
	"bytes"
)

// dedupeChunkedField removes repeated "Transfer-Encoding: chunked" lines from the header that r reads next.
// Applications that relay another server's response often send the field twice while framing the body once,
// and http.ReadResponse rejects that. Other codings, and headers larger than r's buffer, are left unchanged.
func dedupeChunkedField(r *bufio.Reader) {
	if first, _ := r.Peek(len("HTTP/1.")); string(first) != "HTTP/1." {
		return // here and below, http.ReadResponse will report the error
	}
	seen := false
	for from := 0; ; {
		buf, _ := r.Peek(r.Buffered()) // cannot fail
		n := bytes.IndexByte(buf[from:], '\n')
		// The byte after a line is needed to detect a continuation line. Only the final blank line has none.
		if to := from + n + 1; n < 0 || to == len(buf) && !isBlankLine(buf[from:to]) {
			if _, err := r.Peek(len(buf) + 1); err != nil {
				return
			}
			continue
		} else if line := buf[from:to]; isBlankLine(line) {
			return
		} else if !isChunkedField(line) || buf[to] == ' ' || buf[to] == '\t' {
			from = to
		} else if !seen {
			seen, from = true, to
		} else { // drop the line by shifting the preceding bytes over it
			copy(buf[to-from:to], buf[:from])
			_, _ = r.Discard(to - from) // cannot fail
		}
	}
}

func isBlankLine(line []byte) bool { return len(bytes.TrimRight(line, "\r\n")) == 0 }

func isChunkedField(line []byte) bool {
	name, value, _ := bytes.Cut(line, []byte(":"))
	return bytes.EqualFold(name, []byte("Transfer-Encoding")) && bytes.EqualFold(bytes.TrimSpace(value), []byte("chunked"))
}
