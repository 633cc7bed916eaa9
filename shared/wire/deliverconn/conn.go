// Package deliverconn carries the delivery stream between an edge and the queue's leader, on an upgraded HTTP/1.1
// connection. Each message is preceded by its length, as a varint.
//
// The goroutine that sends or receives a message also makes the system call. Over HTTP/2, each message passes through
// several more goroutines on both sides, which takes a quarter of an async call's CPU time when there is one caller.
//
// There are no pings, because the edge sends a heartbeat every second and the leader responds to it.
package deliverconn

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Path is the route of the queue's API at which a stream is opened.
const Path = "/deliver"

const (
	protocol = "slimfaas-deliver"
	// flushBytes is the amount of output at which Send writes. It holds about fifty grants with a payload of 1 KiB.
	flushBytes = 64 << 10
	// readBufferBytes fits a grant with a whole frame, which is then decoded without another copy.
	readBufferBytes = wire.MaxFrame + 4<<10
)

// ErrRefused means that the upgrade got another response than 101, as from a node of the previous release.
var ErrRefused = errors.New("the upgrade was refused")

// Conn is one end of a stream. One goroutine may call Send and Flush while another calls Receive and HasBufferedInput.
// Any may call Close.
type Conn struct {
	conn   net.Conn
	input  *bufio.Reader
	output []byte
}

func newConn(conn net.Conn, silenceTimeout time.Duration) *Conn {
	return &Conn{
		conn:  conn,
		input: bufio.NewReaderSize(timeoutReader{conn, silenceTimeout}, readBufferBytes),
	}
}

// timeoutReader fails a read that gets no data within the timeout.
type timeoutReader struct {
	conn    net.Conn
	timeout time.Duration
}

func (r timeoutReader) Read(p []byte) (int, error) {
	_ = r.conn.SetReadDeadline(time.Now().Add(r.timeout)) // the read reports a closed connection
	return r.conn.Read(p)
}

// Open upgrades a new connection to the queue node at host. Open and Receive fail if the node sends nothing for
// silenceTimeout. After an error, the caller must close conn.
func Open(conn net.Conn, host, token string, silenceTimeout time.Duration) (*Conn, error) {
	request, err := http.NewRequest(http.MethodGet, "http://"+host+Path, nil) //nolint:noctx // it is only encoded
	if err != nil {
		return nil, err
	}
	request.Header = http.Header{
		"Authorization": {"Bearer " + token},
		"Connection":    {"Upgrade"},
		"Upgrade":       {protocol},
	}
	if err := request.Write(conn); err != nil {
		return nil, err
	}
	c := newConn(conn, silenceTimeout)
	response, err := http.ReadResponse(c.input, request) //nolint:bodyclose // the caller closes the connection
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode != http.StatusSwitchingProtocols:
		return nil, fmt.Errorf("%w with %s", ErrRefused, response.Status)
	}
	return c, nil
}

// Accept takes over the connection of a request that Open has sent, and refuses any other request. Receive fails if the
// edge sends nothing for silenceTimeout.
func Accept(w http.ResponseWriter, r *http.Request, silenceTimeout time.Duration) (*Conn, error) {
	if r.Header.Get("Upgrade") != protocol {
		err := errors.New("this route needs HTTP/1.1 with the header Upgrade: " + protocol)
		w.Header().Set("Upgrade", protocol)
		http.Error(w, err.Error(), http.StatusUpgradeRequired)
		return nil, err
	}
	conn, _, err := http.NewResponseController(w).Hijack() // nothing is buffered, because Open waits for the response
	if err != nil {
		return nil, fmt.Errorf("taking over the connection: %w", err)
	}
	const response = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + protocol + "\r\n\r\n"
	_, _ = io.WriteString(conn, response) // Receive reports a broken connection
	return newConn(conn, silenceTimeout), nil
}

// Send may buffer the message until Flush is called.
func (c *Conn) Send(m proto.Message) error {
	output := protowire.AppendVarint(c.output, uint64(proto.Size(m)))
	output, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(output, m)
	if err != nil {
		return err
	}
	c.output = output
	if len(output) >= flushBytes {
		return c.Flush()
	}
	return nil
}

// Flush writes the buffered messages.
func (c *Conn) Flush() error {
	if len(c.output) == 0 {
		return nil
	}
	_, err := c.conn.Write(c.output)
	c.output = c.output[:0]
	return err
}

// Receive reads the next message into m. A message may have up to 4 MiB.
func (c *Conn) Receive(m proto.Message) error { return protodelim.UnmarshalFrom(c.input, m) }

// HasBufferedInput reports whether the start of another message has already arrived.
func (c *Conn) HasBufferedInput() bool { return c.input.Buffered() > 0 }

// Close interrupts the other methods. It sends no TLS alert, which could block.
func (c *Conn) Close() error {
	if secure, ok := c.conn.(interface{ NetConn() net.Conn }); ok {
		return secure.NetConn().Close()
	}
	return c.conn.Close()
}
