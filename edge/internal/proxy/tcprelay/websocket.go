package tcprelay

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// CloseHandshakeTimeout is how long the peers of a WebSocket may take to finish their frames, receive a close frame
// and disconnect. It is shorter than any stop waits for the edges.
const CloseHandshakeTimeout = 500 * time.Millisecond

// ErrServerStopping is the cause with which the context of RunWebSocket is canceled to close the WebSocket in order.
var ErrServerStopping = errors.New("the server is about to stop")

// Parts of a frame (RFC 6455 §5.2), and the status codes of a close frame.
const (
	finalBit, opcodeMask, opcodeClose = 0x80, 0x0f, 0x8
	maskedBit, lengthMask             = 0x80, 0x7f
	length16, length64                = 126, 127 // the length follows in that many bits
	maskKeyBytes                      = 4
	maxFrameHeaderBytes               = 2 + 8 + maskKeyBytes

	statusGoingAway      = 1001
	statusServiceRestart = 1012 // tells a client to reconnect
)

// RunWebSocket is RunTunnel for a WebSocket. toClient begins with the response header. If ctx is canceled with the
// cause ErrServerStopping, each peer first gets a close frame, after the frame that it is receiving.
func RunWebSocket(ctx context.Context, client, server net.Conn, toClient, toServer []byte, onData func()) {
	r := newRelay(client, server, onData, halfCloseCheckInterval)
	const headerEnd = "\r\n\r\n"
	r.client.frames = &frameFilter{remaining: uint64(bytes.Index(toClient, []byte(headerEnd)) + len(headerEnd))}
	r.server.frames = &frameFilter{isToServer: true}
	r.runTunnel(ctx, toClient, toServer)
}

// closeWebSocket sends the close frames. The relay goes on reading until the peers disconnect, because closing a socket
// with unread input resets it, which can discard the close frame.
func (r *relay) closeWebSocket() {
	r.isClosing.Store(true)
	time.AfterFunc(CloseHandshakeTimeout, r.close)
	_ = r.write(r.client, nil) // a peer that has gone needs no close frame
	_ = r.write(r.server, nil)
}

// frameFilter follows the frames that are written to one peer of a WebSocket, to find where a close frame fits. It
// accepts any bytes.
type frameFilter struct {
	remaining   uint64 // bytes up to the next frame header
	header      [maxFrameHeaderBytes]byte
	headerBytes uint8 // how much of header is filled
	isToServer  bool
	sawClose    bool // a close frame has been written
}

// filter returns the bytes to write for p. Once isClosing, that is the rest of the current frame and a close frame, and
// then nothing.
func (f *frameFilter) filter(p []byte, isClosing bool) []byte {
	n := 0
	for n < len(p) && !(isClosing && f.isBetweenFrames()) {
		n += f.advance(p[n:])
	}
	if !isClosing || !f.isBetweenFrames() || f.sawClose {
		return p[:n]
	}
	f.sawClose = true
	return append(p[:n:n], f.closeFrame()...)
}

func (f *frameFilter) isBetweenFrames() bool { return f.remaining == 0 && f.headerBytes == 0 }

// hasEnded reports whether a whole close frame has passed.
func (f *frameFilter) hasEnded() bool { return f.sawClose && f.isBetweenFrames() }

// advance consumes payload or one byte of a frame header from p, which is not empty, and returns how many bytes.
func (f *frameFilter) advance(p []byte) int {
	if f.remaining > 0 {
		n := min(f.remaining, uint64(len(p)))
		f.remaining -= n
		return int(n)
	}
	f.header[f.headerBytes] = p[0]
	f.headerBytes++
	if length, isComplete := payloadLength(f.header[:f.headerBytes]); isComplete {
		f.remaining = length
		f.headerBytes = 0
		f.sawClose = f.sawClose || f.header[0]&opcodeMask == opcodeClose
	}
	return 1
}

// payloadLength returns the length in a frame header, or false if header is only the beginning of one.
func payloadLength(header []byte) (length uint64, isComplete bool) {
	if len(header) < 2 {
		return 0, false
	}
	extended := len(header) - 2 // bytes of the extended length, if the header is complete
	if header[1]&maskedBit != 0 {
		extended -= maskKeyBytes
	}
	switch short := header[1] & lengthMask; {
	case short < length16 && extended == 0:
		return uint64(short), true
	case short == length16 && extended == 2:
		return uint64(binary.BigEndian.Uint16(header[2:])), true
	case short == length64 && extended == 8:
		return binary.BigEndian.Uint64(header[2:]), true
	}
	return 0, false
}

func (f *frameFilter) closeFrame() []byte {
	const statusBytes = 2
	if !f.isToServer {
		return binary.BigEndian.AppendUint16([]byte{finalBit | opcodeClose, statusBytes}, statusServiceRestart)
	}
	var key [maskKeyBytes]byte
	_, _ = rand.Read(key[:]) // never fails
	frame := append([]byte{finalBit | opcodeClose, maskedBit | statusBytes}, key[:]...)
	return binary.BigEndian.AppendUint16(frame, statusGoingAway^binary.BigEndian.Uint16(key[:]))
}
