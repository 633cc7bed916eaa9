package upstream

import (
	"bytes"
	"io"
	"net"
	"testing"
)

func TestBatchingConnKeepsOrderAndReportsErrors(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	conn := &batchingConn{Conn: near}
	var want []byte
	var writes [][]byte
	for i, size := range []int{1, 100, maxBatchBytes - 101, 1, 3 * maxBatchBytes, 9, maxBatchBytes, 5} {
		writes = append(writes, bytes.Repeat([]byte{byte(i)}, size))
		want = append(want, writes[i]...)
	}
	go func() {
		for _, p := range writes {
			_, _ = conn.Write(p)
		}
	}()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the bytes differ: %v", err)
	}
	far.Close()
	_, _ = conn.Write([]byte("held back"))
	if _, err := conn.Write(make([]byte, maxBatchBytes)); err == nil {
		t.Error("the failure of a batch was not reported")
	}
}
