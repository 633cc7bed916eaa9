package rawsocket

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

func dialRaw(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	return Wrap(c), err
}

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
	dialed, accepted := connPair(t, dialRaw)
	sent := make([]byte, 16<<20)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer dialed.Close()
		for unsent := sent; len(unsent) > 0; {
			size := min(rand.IntN(6<<10), len(unsent))
			if n, err := dialed.Write(unsent[:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
				return
			}
			unsent = unsent[size:]
		}
	}()
	var got []byte
	for reader, buffer := Wrap(accepted), make([]byte, 500); ; {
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
	writeUntilError := func(c net.Conn) (err error) {
		for block := make([]byte, 1000); err == nil; {
			_, err = c.Write(block)
		}
		return err
	}
	setDeadline := func(dialed net.Conn, _ *net.TCPConn) { dialed.SetDeadline(time.Now().Add(50 * time.Millisecond)) }
	closeLocally := func(dialed net.Conn, _ *net.TCPConn) { go dialed.Close() }
	resetByPeer := func(_ net.Conn, accepted *net.TCPConn) { accepted.SetLinger(0); accepted.Close() }
	for name, testCase := range map[string]struct {
		provokeError func(dialed net.Conn, accepted *net.TCPConn)
		doIO         func(net.Conn) error
		want         error
	}{
		"read past deadline":  {setDeadline, read, os.ErrDeadlineExceeded},
		"write past deadline": {setDeadline, writeUntilError, os.ErrDeadlineExceeded},
		"read after close":    {closeLocally, read, net.ErrClosed},
		"write after close":   {closeLocally, writeUntilError, net.ErrClosed},
		"read after reset":    {resetByPeer, read, syscall.ECONNRESET},
		"write after reset":   {resetByPeer, writeUntilError, syscall.ECONNRESET},
		"end":                 {func(_ net.Conn, accepted *net.TCPConn) { accepted.Close() }, read, io.EOF},
	} {
		var errorTexts []string
		for _, dial := range []func(network, address string) (net.Conn, error){net.Dial, dialRaw} {
			dialed, accepted := connPair(t, dial)
			testCase.provokeError(dialed, accepted)
			err := testCase.doIO(dialed)
			if !errors.Is(err, testCase.want) {
				t.Fatalf("%s: %v, want %v", name, err, testCase.want)
			}
			addresses := accepted.RemoteAddr().String() + "->" + accepted.LocalAddr().String()
			errorTexts = append(errorTexts, strings.Replace(err.Error(), addresses, "", 1))
		}
		if len(slices.Compact(errorTexts)) != 1 {
			t.Errorf("%s: the errors differ: %q", name, errorTexts)
		}
	}
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	dialed, accepted := connPair(t, dialRaw)
	reader, message := Wrap(accepted), make([]byte, 1)
	if allocations := testing.AllocsPerRun(100, func() {
		dialed.Write(message)
		reader.Read(message)
	}); allocations != 0 {
		t.Errorf("a message allocates %v times", allocations)
	}
}
