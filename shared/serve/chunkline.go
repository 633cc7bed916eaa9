package serve

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
)

// chunkLineFilter makes net/http accept blanks before a chunk extension, as in "1 ; x=y" (RFC 9112 §7.1.1). net/http
// has no hook for that, so the filter changes the first blank to a semicolon before net/http reads it.
//
// net/http alone decides where a body begins and whether it is chunked. Once a header has mentioned "chunked", each
// read stops at a blank line, so that none of the body is in net/http's buffer when the handler starts. A request that
// was read together with the previous one is left unfiltered.
type chunkLineFilter struct {
	isReadingHeader  atomic.Bool
	matchedBytes     atomic.Int32                 // how much of "chunked" the header has shown
	endedAtBlankLine atomic.Bool                  // the last read of the header has stopped at a blank line
	scanner          atomic.Pointer[chunkScanner] // nil outside a chunked body
}

// setState follows the state of a connection that net/http serves.
func (f *chunkLineFilter) setState(state http.ConnState) {
	awaitsRequest := state == http.StateNew || state == http.StateIdle
	f.isReadingHeader.Store(awaitsRequest)
	if state != http.StateActive {
		f.endedAtBlankLine.Store(false)
		f.matchedBytes.Store(0)
		f.scanner.Store(nil)
	}
}

// beginChunkedBody must be called before the body is read.
func (f *chunkLineFilter) beginChunkedBody() {
	if f.endedAtBlankLine.Load() {
		f.scanner.Store(&chunkScanner{})
	}
}

// filterChunkLines processes the plaintext that a read is about to return, and returns how much of it to keep. It puts
// the rest back at the start of readAhead.
func (c *conn) filterChunkLines(input []byte, readAhead *[]byte) (n int) {
	f := &c.chunkLines
	if len(input) == 0 || c.onFastPath.Load() || c.isHTTP2.Load() {
		return len(input)
	}
	if scanner := f.scanner.Load(); scanner != nil {
		scanner.rewrite(input)
	}
	if !f.isReadingHeader.Load() {
		return len(input)
	}
	n, found := blankLineEnd(input)
	if !f.mayBeChunked(input[:n]) {
		return len(input)
	}
	f.endedAtBlankLine.Store(found)
	if n < len(input) {
		*readAhead = slices.Concat(input[n:], *readAhead)
	}
	return n
}

// mayBeChunked consumes the next bytes of a header, and reports whether it has contained "chunked" in any case.
func (f *chunkLineFilter) mayBeChunked(input []byte) bool {
	const word, lowerCaseBit = "chunked", 0x20
	matched := int(f.matchedBytes.Load())
	for i := 0; i < len(input) && matched < len(word); i++ {
		if input[i]|lowerCaseBit == word[matched] {
			matched++
		} else {
			matched = 0
		}
	}
	f.matchedBytes.Store(int32(matched))
	return matched == len(word)
}

// blankLineEnd returns the end of the first line that may be blank, or else len(input). The first line may have begun
// in an earlier read, but stopping too early does no harm.
func blankLineEnd(input []byte) (end int, found bool) {
	for line := range bytes.Lines(input) {
		end += len(line)
		if string(line) == "\r\n" || string(line) == "\n" {
			return end, true
		}
	}
	return end, false
}

// chunkScanner follows the framing of a chunked body. It validates nothing but the blanks: net/http stops reading at
// any other error.
type chunkScanner struct {
	state chunkScanState
	size  uint64 // of the current chunk; in inPayload, the bytes left of it and its line end
}

type chunkScanState uint8

const (
	inSize chunkScanState = iota
	inBlanks
	inExtension
	inPayload
	afterLastChunk
)

// rewrite changes the size lines within the next bytes of the body.
func (s *chunkScanner) rewrite(input []byte) {
	for len(input) > 0 && s.state != afterLastChunk {
		if s.state != inPayload {
			input[0] = s.rewriteLineByte(input[0])
			input = input[1:]
			continue
		}
		n := min(s.size, uint64(len(input)))
		input = input[n:]
		s.size -= n
		if s.size == 0 {
			s.state = inSize
		}
	}
}

// rewriteLineByte consumes one byte of a size line, and returns its replacement.
func (s *chunkScanner) rewriteLineByte(b byte) byte {
	const unreachableSize = 1 << 62 // leaves room for the line end
	isBlank := b == ' ' || b == '\t'
	switch {
	case b == '\n' && s.size == 0:
		s.state = afterLastChunk
	case b == '\n':
		s.state = inPayload
		s.size = min(s.size, unreachableSize) + uint64(len("\r\n"))
	case b == ';' || b == '\r':
		s.state = inExtension
	case s.state == inSize && isBlank:
		s.state = inBlanks
		return ';'
	case s.state == inSize:
		digit, _ := strconv.ParseUint(string(rune(b)), 16, 8)
		s.size = s.size<<4 | digit
	case s.state == inBlanks && !isBlank:
		// The semicolon must not make a line such as "1 2" valid. net/http rejects a bare line feed.
		s.state = afterLastChunk
		return '\n'
	}
	return b
}
