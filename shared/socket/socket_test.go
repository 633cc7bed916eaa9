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

// connPair returns both ends of a loopback connection.
func connPair(
	t *testing.T, dial func(network, address string) (net.Conn, error),
) (dialed net.Conn, accepted *net.TCPConn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err = dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	accepted, err = listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

// The socket buffers fill up, so some writes block and some are partial.
func TestAllBytesArriveInOrder(t *testing.T) {
	t.Parallel()
	dialed, accepted := connPair(t, new(Dialer).Dial)
	sent := make([]byte, 16<<20)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer dialed.Close()
		for left := sent; len(left) > 0; {
			size := min(rand.IntN(6<<10), len(left))
			if n, err := dialed.Write(left[:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
				return
			}
			left = left[size:]
		}
	}()
	var got []byte
	for reader, buffer := WithRawSyscalls(accepted), make([]byte, 500); ; {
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
	timeout := func(dialed net.Conn, _ *net.TCPConn) { dialed.SetDeadline(time.Now().Add(50 * time.Millisecond)) }
	closed := func(dialed net.Conn, _ *net.TCPConn) { go dialed.Close() }
	reset := func(_ net.Conn, accepted *net.TCPConn) { accepted.SetLinger(0); accepted.Close() }
	for what, x := range map[string]struct {
		cause func(dialed net.Conn, accepted *net.TCPConn)
		call  func(net.Conn) error
		want  error
	}{
		"read past deadline":  {timeout, read, os.ErrDeadlineExceeded},
		"write past deadline": {timeout, flood, os.ErrDeadlineExceeded},
		"read after close":    {closed, read, net.ErrClosed},
		"write after close":   {closed, flood, net.ErrClosed},
		"read after reset":    {reset, read, syscall.ECONNRESET},
		"write after reset":   {reset, flood, syscall.ECONNRESET},
		"end":                 {func(_ net.Conn, accepted *net.TCPConn) { accepted.Close() }, read, io.EOF},
	} {
		var texts []string
		for _, dial := range []func(network, address string) (net.Conn, error){net.Dial, new(Dialer).Dial} {
			dialed, accepted := connPair(t, dial)
			x.cause(dialed, accepted)
			err := x.call(dialed)
			if !errors.Is(err, x.want) {
				t.Fatalf("%s: %v, want %v", what, err, x.want)
			}
			addresses := accepted.RemoteAddr().String() + "->" + accepted.LocalAddr().String()
			texts = append(texts, strings.Replace(err.Error(), addresses, "", 1))
		}
		if len(slices.Compact(texts)) != 1 {
			t.Errorf("%s: the errors differ: %q", what, texts)
		}
	}
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	dialed, accepted := connPair(t, new(Dialer).Dial)
	reader, message := WithRawSyscalls(accepted), make([]byte, 1)
	if allocations := testing.AllocsPerRun(100, func() {
		dialed.Write(message)
		reader.Read(message)
	}); allocations != 0 {
		t.Errorf("a message allocates %v times", allocations)
	}
}
