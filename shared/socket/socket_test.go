package socket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// connPair returns both ends of a loopback connection. near is the one returned by dial.
func connPair(t *testing.T, dial func(network, address string) (net.Conn, error)) (near net.Conn, far *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err = dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	far, err = listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

// The socket buffers fill up, so some writes block and some are partial.
func TestAllBytesArriveInOrder(t *testing.T) {
	t.Parallel()
	near, far := connPair(t, new(Dialer).Dial)
	sent := make([]byte, 16<<20)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer near.Close()
		for left := sent; len(left) > 0; {
			size := min(rand.IntN(6<<10), len(left))
			if n, err := near.Write(left[:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
				return
			}
			left = left[size:]
		}
	}()
	var got []byte
	for reader, buffer := WithRawSyscalls(far), make([]byte, 500); ; {
		n, err := reader.Read(buffer)
		got = append(got, buffer[:n]...)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, sent) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(sent))
	}
}

func TestErrorsMatchOrdinaryConnection(t *testing.T) {
	t.Parallel()
	read := func(c net.Conn) error { _, err := c.Read(make([]byte, 1)); return err }
	flood := func(c net.Conn) (err error) {
		for block := make([]byte, 1000); err == nil; {
			_, err = c.Write(block)
		}
		return err
	}
	timeout := func(near net.Conn, _ *net.TCPConn) { near.SetDeadline(time.Now().Add(50 * time.Millisecond)) }
	closed := func(near net.Conn, _ *net.TCPConn) { go near.Close() }
	reset := func(_ net.Conn, far *net.TCPConn) { far.SetLinger(0); far.Close() }
	for what, x := range map[string]struct {
		cause func(near net.Conn, far *net.TCPConn)
		call  func(net.Conn) error
		want  error
	}{
		"late read":    {timeout, read, os.ErrDeadlineExceeded},
		"late write":   {timeout, flood, os.ErrDeadlineExceeded},
		"closed read":  {closed, read, net.ErrClosed},
		"closed write": {closed, flood, net.ErrClosed},
		"reset read":   {reset, read, syscall.ECONNRESET},
		"reset write":  {reset, flood, syscall.ECONNRESET},
		"end":          {func(_ net.Conn, far *net.TCPConn) { far.Close() }, read, io.EOF},
	} {
		var texts []string
		for _, dial := range []func(network, address string) (net.Conn, error){net.Dial, new(Dialer).Dial} {
			near, far := connPair(t, dial)
			x.cause(near, far)
			err := x.call(near)
			if !errors.Is(err, x.want) {
				t.Fatalf("%s: %v, want %v", what, err, x.want)
			}
			addresses := far.RemoteAddr().String() + "->" + far.LocalAddr().String()
			texts = append(texts, strings.Replace(err.Error(), addresses, "", 1))
		}
		if len(slices.Compact(texts)) != 1 {
			t.Errorf("%s: the errors differ: %q", what, texts)
		}
	}
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	near, far := connPair(t, new(Dialer).Dial)
	reader, message := WithRawSyscalls(far), make([]byte, 1)
	if allocations := testing.AllocsPerRun(100, func() {
		near.Write(message)
		reader.Read(message)
	}); allocations != 0 {
		t.Errorf("a message allocates %v times", allocations)
	}
}
