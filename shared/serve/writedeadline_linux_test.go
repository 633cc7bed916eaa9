package serve

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// The client reads too little for a blocked write to continue, so only its acknowledgements show progress.
func TestWriteDeadlineSlidesWhileClientReads(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	for _, useTLS := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", useTLS), func(t *testing.T) {
			t.Parallel()
			writeErr := make(chan error, 1)
			o := Options{Name: "test", Log: slog.New(slog.DiscardHandler), SlidingWriteDeadlines: true}
			o.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout))
				_, err := w.Write(make([]byte, 32<<20))
				writeErr <- err
			})
			ca, err := tlsconf.NewAuthority(time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			if useTLS {
				o.TLS = newCertFiles(t, ca, "queue").Server(tlsconf.Names("edge"))
			}
			s := newServer(o)
			runServer(t, s, time.Second)
			client, err := net.Dial("tcp", s.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			_ = client.(*net.TCPConn).SetReadBuffer(128 << 10) // a larger window would open in larger steps
			if useTLS {
				config := newCertFiles(t, ca, "edge").Client(tlsconf.Names("queue"))
				config.NextProtos = nil
				client = tls.Client(client, config)
			}
			_, _ = io.WriteString(client, getRequest)
			for start := time.Now(); time.Since(start) < 2*timeout; {
				if _, err := io.CopyN(io.Discard, client, 64<<10); err != nil || len(writeErr) > 0 {
					t.Fatalf("a steady reader was cut after %v: %v", time.Since(start), err)
				}
				pausedAt := time.Now()
				<-time.After(timeout / 10)
				if pause := time.Since(pausedAt); pause > timeout/2 {
					t.Logf("the machine stalled the reader for %v, so it is no longer steady", pause)
					break
				}
			}
			select {
			case err := <-writeErr:
				if !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("the write to a stalled reader ended with %v", err)
				}
			case <-time.After(time.Minute):
				t.Error("a stalled reader was not cut")
			}
		})
	}
}
