package httpserver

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

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// The client reads too little for a blocked write to continue, so only its acknowledgements show progress.
func TestWriteDeadlineSlidesWhileClientReads(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, useTLS := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", useTLS), func(t *testing.T) {
			t.Parallel()
			for _, timeout := range []time.Duration{2 * time.Second, 6 * time.Second, 18 * time.Second} {
				lag, err := readSlowlyAndStop(t, useTLS, timeout)
				if err == nil {
					return
				}
				t.Logf("with a timeout of %v and a reader that was %v late: %v", timeout, lag, err)
				// The window opens only at about every fourth read, so the delays of several reads add up.
				if lag < timeout/4 {
					break
				}
			}
			t.Error("a steady reader was cut")
		})
	}
}

// readSlowlyAndStop reads a response for twice the server's write timeout, and expects to be cut after it has stopped.
// If it is cut earlier, it returns an error, and how far it had fallen behind its schedule.
func readSlowlyAndStop(t *testing.T, useTLS bool, timeout time.Duration) (lag time.Duration, err error) {
	t.Helper()
	body := make([]byte, 32<<20)
	writeErr := make(chan error, 1)
	o := Options{Name: "test", Log: slog.New(slog.DiscardHandler), SlidingWriteDeadlines: true}
	o.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout))
		_, err := w.Write(body)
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
	start := time.Now()
	_, _ = io.WriteString(client, getRequest)
	pause := timeout / 10
	for due := time.Duration(0); due < 2*timeout; due += pause {
		_, err := io.CopyN(io.Discard, client, 64<<10)
		if len(writeErr) > 0 {
			err = errors.Join(errors.New("the write has ended"), <-writeErr)
		}
		if err != nil {
			return time.Since(start) - due, err
		}
		<-time.After(pause)
	}
	select {
	case err := <-writeErr:
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the write to a stalled reader ended with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("a stalled reader was not cut")
	}
	return 0, nil
}

func TestWriteDeadlineDoesNotBlameClientForStalledServer(t *testing.T) {
	t.Parallel()
	const timeout = 10 * time.Millisecond
	c, _ := newConnPair(t)
	c.writeDeadline.isEnabled = true
	c.writeDeadline.timeout = timeout
	c.writeDeadline.expiresAt = time.Now().Add(timeout)
	<-time.After(5 * timeout) // the server stalls between setting the deadline and writing
	c.checkWriteDeadline()
	if _, err := io.WriteString(c, "late"); err != nil {
		t.Fatalf("the write to a client that had nothing to read ended with %v", err)
	}
	defer time.AfterFunc(testkit.Deadline, func() { _ = c.Close() }).Stop()
	var err error
	for chunk := make([]byte, 64<<10); err == nil; {
		_, err = c.Write(chunk)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the write to a stalled reader ended with %v", err)
	}
}
