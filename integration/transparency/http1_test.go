package transparency

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
)

// Both ends speak HTTP/1.1 themselves, because net/http changes the spelling of names and adds and hides fields.

// readLines reads a header or trailer.
func readLines(r *bufio.Reader) (lines []string, err error) {
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return nil, io.ErrUnexpectedEOF
		}
		if line == "\r\n" {
			return lines, nil
		}
		lines = append(lines, strings.TrimSuffix(line, "\r\n"))
	}
}

func joinLines(lines []string) string { return strings.Join(lines, "\r\n") + "\r\n\r\n" }

func fieldValue(lines []string, name string) string {
	for _, line := range lines {
		if n, value, _ := strings.Cut(line, ":"); strings.EqualFold(n, name) {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// framing returns the header lines that announce the flow as a body.
func (f flow) framing() []string {
	if f.Chunked {
		return []string{"Transfer-Encoding: chunked", "Trailer: X-Checksum"}
	}
	return []string{"Content-Length: " + strconv.Itoa(f.length())}
}

type chunkWriter struct {
	io.Writer
	flow flow
}

func (w chunkWriter) Write(p []byte) (int, error) {
	var extension string
	if w.flow.Extension > 0 {
		extension = ";" + strings.Repeat("e", w.flow.Extension)
	}
	if w.flow.Blanks {
		extension = " " + extension
	}
	chunk := net.Buffers{fmt.Appendf(nil, "%x%s\r\n", len(p), extension), p, []byte("\r\n")}
	_, err := chunk.WriteTo(w.Writer)
	return len(p), err
}

func (f flow) checksum() string { return "1" + strings.Repeat("0", f.Trailer) }

func (f flow) lastChunk() string { return "0\r\nX-Checksum: " + f.checksum() + "\r\n\r\n" }

// bodyReader returns the body that header announces. If it is chunked, its trailer is recorded at its end.
func bodyReader(r *bufio.Reader, header []string, seen observation, side string) io.Reader {
	if fieldValue(header, "Transfer-Encoding") == "chunked" {
		return io.MultiReader(chunkReader(r), readerFunc(func([]byte) (int, error) {
			trailer, err := readLines(r)
			seen.addFields(side+" trailer", trailer, false)
			if err != nil {
				return 0, err
			}
			return 0, io.EOF
		}))
	}
	length, _ := strconv.Atoi(fieldValue(header, "Content-Length"))
	return exactly(r, length)
}

// chunkReader decodes chunks up to the trailer. Unlike the one in net/http, it has no limits.
func chunkReader(r *bufio.Reader) io.Reader {
	var chunk io.Reader
	return readerFunc(func(p []byte) (int, error) {
		for {
			if chunk != nil {
				if n, err := chunk.Read(p); err != io.EOF {
					return n, err
				}
				_, _ = r.Discard(len("\r\n"))
			}
			line, err := r.ReadString('\n')
			var size int
			if _, scanErr := fmt.Sscanf(line, "%x", &size); err != nil || scanErr != nil {
				return 0, io.ErrUnexpectedEOF
			}
			if size == 0 {
				return 0, io.EOF
			}
			chunk = exactly(r, size)
		}
	})
}

// exactly returns a reader of the next length bytes, which fails if there are fewer.
func exactly(r io.Reader, length int) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		if length == 0 {
			return 0, io.EOF
		}
		n, err := r.Read(p[:min(len(p), length)])
		length -= n
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
