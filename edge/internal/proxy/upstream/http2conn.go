package upstream

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"

	"github.com/slimfaas/slimfaas/edge/internal/limit/stall"
)

// From RFC 9113.
const (
	frameHeaderBytes            = 9
	frameTypeSettings           = 4
	settingBytes                = 6
	settingMaxConcurrentStreams = 3
	settingMaxFrameSize         = 5
)

// cappedSettingsConn is an HTTP/2 connection to a replica. It lowers two of the limits that the replica offers in
// its first frame, for which net/http has no options:
//
//   - The frame size, because net/http keeps a buffer of that size, up to 512 KiB, for each open request body.
//   - The number of streams, so that the connection window covers the windows of all of them.
type cappedSettingsConn struct {
	net.Conn
	meter                 *stall.Meter // reads Conn after the first frame; may be nil
	onSettings            func()       // called once, when net/http has applied the replica's first SETTINGS frame
	onOtherProtocol       func()       // called instead if the first frame is something else
	onClose               func()
	firstFrame            *bytes.Reader // what is left to read of it; nil before it has arrived
	hasUnreportedSettings bool
}

func (c *cappedSettingsConn) Read(p []byte) (int, error) {
	if c.firstFrame == nil {
		frame, err := readAndCapSettings(c.Conn)
		if err != nil {
			return 0, err
		}
		c.firstFrame = bytes.NewReader(frame)
		c.hasUnreportedSettings = len(frame) == frameHeaderBytes+int(binary.BigEndian.Uint32(frame)>>8) &&
			frame[3] == frameTypeSettings
		if !c.hasUnreportedSettings {
			c.onOtherProtocol()
		}
	}
	if c.firstFrame.Len() > 0 {
		return c.firstFrame.Read(p)
	}
	if c.hasUnreportedSettings { // net/http asks for more only after it has processed the frame
		c.hasUnreportedSettings = false
		c.onSettings()
	}
	if c.meter != nil {
		return c.meter.Read(p)
	}
	return c.Conn.Read(p)
}

func (c *cappedSettingsConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// readAndCapSettings reads a server's first frame. If that is not a valid SETTINGS frame, it returns the bytes read
// so far unchanged, for net/http to reject.
func readAndCapSettings(conn io.Reader) ([]byte, error) {
	frame := make([]byte, frameHeaderBytes)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	length := int(binary.BigEndian.Uint32(frame) >> 8)
	if frame[3] != frameTypeSettings || length > maxFrameBytes || length%settingBytes != 0 {
		return frame, nil
	}
	frame = append(frame, make([]byte, length)...)
	if _, err := io.ReadFull(conn, frame[frameHeaderBytes:]); err != nil {
		return nil, err
	}
	for setting := frame[frameHeaderBytes:]; len(setting) > 0; setting = setting[settingBytes:] {
		value := binary.BigEndian.Uint32(setting[2:])
		switch binary.BigEndian.Uint16(setting) {
		case settingMaxFrameSize:
			value = min(value, maxFrameBytes)
		case settingMaxConcurrentStreams:
			value = min(value, maxStreamsPerConn)
		}
		binary.BigEndian.PutUint32(setting[2:], value)
	}
	return frame, nil
}
