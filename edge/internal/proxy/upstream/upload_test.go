package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestAcknowledgedUploadIsAwaitedOnlyWhileFunctionReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readingTime, lastRead = 20 * time.Second, 17 * time.Second // rounded up to the next check
		edge, function := net.Pipe()
		startedAt := time.Now()
		_ = edge.SetDeadline(startedAt.Add(time.Hour))
		go func() {
			for time.Since(startedAt) < readingTime {
				_, _ = io.CopyN(io.Discard, function, 256<<10)
				time.Sleep(4200 * time.Millisecond) // the receive window opens in steps
			}
		}()
		u := startUpload(t.Context(), &Conn{Conn: edge}, Body{Size: 8 << 20, Bytes: make([]byte, 8<<20)})
		defer u.stop()
		defer edge.Close()
		if err := u.wait(t.Context()); err != nil {
			t.Errorf("wait = %v, want nil", err)
		}
		if got, want := time.Since(startedAt), lastRead+uploadStallTimeout; got != want {
			t.Errorf("wait took %v, want %v", got, want)
		}
	})
}

func TestDeadlineFailsAcknowledgedUploadOnlyIfFunctionReads(t *testing.T) {
	const size, bufferBytes = 8 << 20, 1 << 20
	for name, c := range map[string]struct {
		sourceDelay    time.Duration
		bytesPerSecond int64
		want           error
	}{
		"ignores the body":                {},
		"ignores a body that starts late": {sourceDelay: 3500 * time.Millisecond},
		"reads in time":                   {bytesPerSecond: 2 << 20},
		"reads too slowly":                {bytesPerSecond: 256 << 10, want: ErrUploadTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			edge, function := net.Pipe()
			context.AfterFunc(ctx, func() { _ = edge.Close() })
			go func() {
				_, _ = io.CopyN(io.Discard, function, bufferBytes)
				for notify.Sleep(ctx, time.Second) {
					_, _ = io.CopyN(io.Discard, function, c.bytesPerSecond)
				}
			}()
			source, queue := io.Pipe()
			time.AfterFunc(c.sourceDelay, func() {
				_, _ = queue.Write(make([]byte, size))
				_ = queue.Close()
			})
			u := startUpload(ctx, &Conn{Conn: edge}, Body{Size: size, Open: func(context.Context) io.ReadCloser {
				return source
			}})
			if err := u.wait(ctx); !errors.Is(err, c.want) {
				t.Errorf("wait for a function that %s = %v, want %v", name, err, c.want)
			}
		})
	}
}

// unwritableConn fails each write with err.
type unwritableConn struct {
	net.Conn
	err error
}

func (c unwritableConn) Write([]byte) (int, error) { return 0, c.err }

// After a FIN, the write gets EPIPE instead, and the response has lost nothing to the reset.
func TestResponseReportsResetThatItsUploadMetFirst(t *testing.T) {
	for writeErr, want := range map[error]error{
		syscall.ECONNRESET: syscall.ECONNRESET,
		syscall.EPIPE:      io.ErrUnexpectedEOF,
	} {
		edge, _ := net.Pipe()
		conn := &Conn{Conn: unwritableConn{edge, writeErr}}
		u := startUpload(t.Context(), conn, Body{Size: 1 << 20, Bytes: make([]byte, 1<<20)})
		<-u.done
		_, err := io.ReadAll(&eofTracker{Reader: iotest.ErrReader(io.ErrUnexpectedEOF), upload: u})
		if !errors.Is(err, want) {
			t.Errorf("error of the response after a write with %q = %v, want %v", writeErr, err, want)
		}
	}
}
