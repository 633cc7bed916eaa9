package httpserver

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type countingMeter struct {
	socket io.Reader
	bytes  atomic.Int64
}

func (m *countingMeter) Read(p []byte) (int, error) {
	n, err := m.socket.Read(p)
	m.bytes.Add(int64(n))
	return n, err
}

func TestOnlyHTTP2IsMetered(t *testing.T) {
	t.Parallel()
	const bodyBytes = 100_000
	withCertificate := httptest.NewTLSServer(nil)
	withCertificate.Close()
	for _, scheme := range []string{"http", "https"} {
		for _, hasFastPath := range []bool{false, true} {
			o := Options{
				Name:       "test",
				Log:        slog.New(slog.DiscardHandler),
				Plain:      hasFastPath,
				MeterHTTP2: func(socket io.Reader) io.Reader { return &countingMeter{socket: socket} },
			}
			o.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				meter, ok := HTTP2Meter(r).(*countingMeter)
				fmt.Fprint(w, ok && meter.bytes.Load() >= bodyBytes-FastPathBufferSize)
			})
			if scheme == "https" {
				o.TLS = withCertificate.TLS
			}
			s := New(o)
			runServer(t, s, time.Second)
			for _, isHTTP2 := range []bool{false, true} {
				transport := &http.Transport{Protocols: &http.Protocols{}, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
				transport.Protocols.SetHTTP1(!isHTTP2)
				transport.Protocols.SetHTTP2(isHTTP2)
				transport.Protocols.SetUnencryptedHTTP2(isHTTP2)
				client := &http.Client{Transport: transport}
				resp, err := client.Post(scheme+"://"+s.Addr().String(), "", strings.NewReader(strings.Repeat("x", bodyBytes)))
				if err != nil {
					t.Fatal(err)
				}
				if got, _ := io.ReadAll(resp.Body); string(got) != fmt.Sprint(isHTTP2) {
					t.Errorf("%s over %s with fast path %v: metered is %s", resp.Proto, scheme, hasFastPath, got)
				}
				client.CloseIdleConnections()
			}
		}
	}
}
