package upstream

import (
	"bufio"
	"bytes"
)

// chunkedOnce leaves one line `Transfer-Encoding: chunked` in the head that r reads next. Applications that pass on the
// answer of another server often say it twice, and have framed the body once. http.ReadResponse refuses such an answer.
// Other codings stay as they are, and so does a head that is larger than r's buffer.
func chunkedOnce(r *bufio.Reader) {
	if first, _ := r.Peek(len("HTTP/1.")); string(first) != "HTTP/1." {
		return // here and below http.ReadResponse meets the same, and says it
	}
	said := false
	for from := 0; ; {
		there, _ := r.Peek(r.Buffered()) // of what is there: cannot fail
		n := bytes.IndexByte(there[from:], '\n')
		// The byte behind a line says whether the line goes on; there is one behind each but the last.
		if to := from + n + 1; n < 0 || to == len(there) && !blank(there[from:to]) {
			if _, err := r.Peek(len(there) + 1); err != nil {
				return
			}
			continue
		} else if line := there[from:to]; blank(line) {
			return
		} else if !chunked(line) || there[to] == ' ' || there[to] == '\t' {
			from = to
		} else if !said {
			said, from = true, to
		} else { // what is before the line takes its place
			copy(there[to-from:to], there[:from])
			_, _ = r.Discard(to - from) // as above
		}
	}
}

func blank(line []byte) bool { return len(bytes.TrimRight(line, "\r\n")) == 0 }

func chunked(line []byte) bool {
	name, value, _ := bytes.Cut(line, []byte(":"))
	return bytes.EqualFold(name, []byte("Transfer-Encoding")) && bytes.EqualFold(bytes.TrimSpace(value), []byte("chunked"))
}
