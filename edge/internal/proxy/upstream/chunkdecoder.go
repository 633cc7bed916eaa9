package upstream

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strconv"
)

// Limits on the framing of a chunked body, in bytes. They equal those of net/http with a Conn's read buffer.
const (
	maxChunkLineBytes = 4095 + len("\r\n")
	maxTrailerBytes   = readBufferSize
	// maxChunkOverhead limits by how much size lines and extensions may outweigh the payload.
	maxChunkOverhead = 16 << 10
)

var errMalformedChunk = errors.New("malformed chunked encoding")

// chunkState is the part of a chunked body that comes next.
type chunkState uint8

const (
	chunkSizeLine chunkState = iota
	chunkPayload
	chunkEnd // the CRLF after a payload
	chunkTrailer
	chunksDone
)

// ChunkDecoder decodes a chunked body that arrives in arbitrary pieces, without doing I/O. It accepts the same
// bodies as net/http, and also blanks before a chunk extension (RFC 9112 §7.1.1). It discards extensions. The zero
// value is ready for use.
type ChunkDecoder struct {
	// Trailer holds the trailer fields once the body has ended.
	Trailer http.Header

	state          chunkState
	remainingBytes uint64 // of the current chunk's payload
	overhead       int64
	partial        []byte // the start of a line, or the trailer so far
}

// IsDone reports whether the body has ended.
func (d *ChunkDecoder) IsDone() bool { return d.state == chunksDone }

// Decode consumes the next bytes of the body, and returns their payload, which it joins within input.
// hasExtraBytes reports that input continues after the end of the body.
func (d *ChunkDecoder) Decode(input []byte) (payload []byte, hasExtraBytes bool, err error) {
	for len(input) > 0 && err == nil && d.state != chunksDone {
		if d.state != chunkPayload {
			input, err = d.consumeLine(input)
			continue
		}
		n := min(uint64(len(input)), d.remainingBytes)
		if payload == nil {
			payload = input[:n]
		} else {
			payload = append(payload, input[:n]...) // overwrites framing that has been consumed
		}
		input = input[n:]
		d.remainingBytes = d.remainingBytes - n
		if d.remainingBytes == 0 {
			d.state = chunkEnd
		}
	}
	return payload, len(input) > 0 || (d.IsDone() && len(d.partial) > 0), err
}

// consumeLine consumes input up to the end of a line of framing, and returns the rest.
func (d *ChunkDecoder) consumeLine(input []byte) (rest []byte, err error) {
	lineEnd := bytes.IndexByte(input, '\n') + 1
	isComplete := lineEnd > 0
	if !isComplete {
		lineEnd = len(input)
	}
	line, rest := input[:lineEnd], input[lineEnd:]
	if len(d.partial)+len(line) > d.maxFramingBytes() {
		return nil, errMalformedChunk
	}
	if len(d.partial) > 0 || !isComplete {
		d.partial = append(d.partial, line...)
		line = d.partial
	}
	switch {
	case !isComplete:
		return rest, nil
	case d.state == chunkTrailer:
		return rest, d.parseTrailer(line)
	case d.state == chunkSizeLine:
		err = d.parseSizeLine(line)
	case string(line) == "\r\n":
		d.state = chunkSizeLine
	default:
		err = errMalformedChunk
	}
	d.partial = d.partial[:0]
	return rest, err
}

// maxFramingBytes returns the size limit of the framing that comes next.
func (d *ChunkDecoder) maxFramingBytes() int {
	if d.state == chunkEnd {
		return len("\r\n")
	}
	if d.state == chunkTrailer {
		return maxTrailerBytes
	}
	return maxChunkLineBytes
}

// parseSizeLine begins a chunk. line includes its line end.
func (d *ChunkDecoder) parseSizeLine(line []byte) error {
	const maxDigits, freeOverheadPerChunk = 16, 16
	text, hasCRLF := bytes.CutSuffix(line, []byte("\r\n"))
	digits, _, _ := bytes.Cut(text, []byte(";"))
	digits = bytes.TrimRight(digits, " \t")
	if !hasCRLF || bytes.IndexByte(text, '\r') >= 0 || len(digits) > maxDigits {
		return errMalformedChunk
	}
	size, err := strconv.ParseUint(string(digits), 16, 64)
	// For a huge size the sum overflows, in the same way as in net/http.
	d.overhead = max(d.overhead+int64(len(line))-freeOverheadPerChunk-2*int64(size), 0)
	if err != nil || d.overhead > maxChunkOverhead {
		return errMalformedChunk
	}
	d.state = chunkPayload
	d.remainingBytes = size
	if size == 0 {
		d.state = chunkTrailer
	}
	return nil
}

// parseTrailer ends the body if lines is the whole trailer, and otherwise keeps them. It leaves in d.partial what
// follows a trailer that has ended early with bare line feeds.
func (d *ChunkDecoder) parseTrailer(lines []byte) error {
	if string(lines) == "\r\n" {
		d.state = chunksDone
		d.partial = nil
		return nil
	}
	if !bytes.HasSuffix(lines, []byte("\r\n\r\n")) {
		if len(d.partial) == 0 {
			d.partial = append(d.partial, lines...)
		}
		return nil
	}
	reader := bufio.NewReaderSize(bytes.NewReader(lines), len(lines))
	fields, err := textproto.NewReader(reader).ReadMIMEHeader()
	if err != nil {
		return fmt.Errorf("reading the trailer: %w", err)
	}
	d.state, d.Trailer, d.partial = chunksDone, http.Header(fields), lines[len(lines)-reader.Buffered():]
	return nil
}
