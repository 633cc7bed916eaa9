package deliverconn

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const silenceTimeout = 3 * time.Second

// openPair returns both ends of a stream.
func openPair(t *testing.T) (edge, leader *Conn) {
	t.Helper()
	listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan *Conn, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, err := Accept(w, r, silenceTimeout)
		if err != nil {
			t.Errorf("Accept() = %v, want no error", err)
		}
		accepted <- conn
	})}
	go server.Serve(listener)
	t.Cleanup(func() { _ = server.Close() })
	conn, err := (&socket.Dialer{}).Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	edge, err = Open(conn, "queue", "token", silenceTimeout)
	if err != nil {
		t.Fatal(err)
	}
	leader = <-accepted
	t.Cleanup(func() { _ = errors.Join(edge.Close(), leader.Close()) })
	return edge, leader
}

func TestMessagesOfAllSizesArriveInOrder(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		edge, leader := openPair(t)
		sizes := []int{0, 1, 127, 128, flushBytes, 5, wire.MaxFrame, wire.MaxPayload, 0, 7}
		go func() {
			for i, size := range sizes {
				_ = leader.Send(&wire.Grant{Payload: bytes.Repeat([]byte{byte(i)}, size)}) // the edge misses what fails
			}
			_ = leader.Flush()
		}()
		grants := make([]wire.Grant, len(sizes))
		for i := range grants {
			if err := edge.Receive(&grants[i]); err != nil {
				t.Fatalf("Receive() of message %d = %v, want no error", i, err)
			}
		}
		for i, size := range sizes { // only now, because no message may share memory with a later one
			if got := grants[i].GetPayload(); !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, size)) {
				t.Errorf("message %d has %d bytes that differ from the %d sent", i, len(got), size)
			}
		}
		if edge.HasBufferedInput() {
			t.Error("HasBufferedInput() after the last message = true, want false")
		}
	})
}

func TestOnlySilenceEndsASlowMessage(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		edge, leader := openPair(t)
		_ = leader.Send(&wire.Grant{Function: "slow"})
		go func() {
			for _, b := range leader.output {
				time.Sleep(silenceTimeout - time.Second)
				_, _ = leader.conn.Write([]byte{b})
			}
		}()
		grant := &wire.Grant{}
		if err := edge.Receive(grant); err != nil || grant.GetFunction() != "slow" {
			t.Errorf("Receive() = %v, %v, want the slow message", grant, err)
		}
		startedAt := time.Now()
		err := edge.Receive(grant)
		if elapsed := time.Since(startedAt); !errors.Is(err, os.ErrDeadlineExceeded) || elapsed != silenceTimeout {
			t.Errorf("Receive() from a silent peer = %v after %v, want a timeout after %v", err, elapsed, silenceTimeout)
		}
	})
}

func TestOversizedMessageIsRefused(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		edge, leader := openPair(t)
		go edge.conn.Write(protowire.AppendVarint(nil, 4<<20+1))
		err := leader.Receive(&wire.DeliverUp{})
		if _, ok := errors.AsType[*protodelim.SizeTooLargeError](err); !ok {
			t.Errorf("Receive() = %v, want a SizeTooLargeError", err)
		}
	})
}

func TestAcceptRefusesOrdinaryRequest(t *testing.T) {
	w := httptest.NewRecorder()
	_, err := Accept(w, httptest.NewRequest(http.MethodGet, Path, nil), silenceTimeout)
	if err == nil || w.Code != http.StatusUpgradeRequired {
		t.Errorf("Accept() = %v with status %d, want an error with 426", err, w.Code)
	}
}
