package upstream

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAcknowledgedUploadIsAwaitedOnlyWhileFunctionReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readingTime = 5 * time.Second
		edge, function := net.Pipe()
		startedAt := time.Now()
		_ = edge.SetDeadline(startedAt.Add(time.Minute))
		go func() {
			for time.Since(startedAt) < readingTime {
				_, _ = io.CopyN(io.Discard, function, 256<<10)
				time.Sleep(300 * time.Millisecond)
			}
		}()
		u := startUpload(t.Context(), &Conn{Conn: edge}, Body{Size: 8 << 20, Bytes: make([]byte, 8<<20)})
		defer u.stop()
		defer edge.Close()
		if err := u.wait(t.Context()); err != nil {
			t.Errorf("wait = %v, want nil", err)
		}
		if got, want := time.Since(startedAt), readingTime+uploadStallTimeout; got != want {
			t.Errorf("wait took %v, want %v", got, want)
		}
	})
}
