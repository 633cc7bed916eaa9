package serve

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

const chunkedHeader = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"

// framingInPayload must pass unchanged.
const framingInPayload = "\r\n\r\n1 ; x\r\na\r\n1 ; y\r\n"

func TestBlanksBeforeChunkExtension(t *testing.T) {
	t.Parallel()
	chunk := fmt.Sprintf("%x\r\n%s\r\n", len(framingInPayload), framingInPayload)
	const previous = "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5000\r\n\r\n"
	for _, useTLS := range []bool{false, true} {
		o := Options{Name: "test", Log: slog.New(slog.DiscardHandler)}
		o.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				body = []byte("invalid")
			}
			_, _ = w.Write(body)
		})
		s := newServer(o)
		if useTLS {
			withCertificate := httptest.NewTLSServer(nil)
			withCertificate.Close()
			o.TLS = withCertificate.TLS
			o.Plain = true
			s = New(o)
		}
		runServer(t, s, time.Second)
		for _, c := range []struct{ request, want string }{
			{chunkedHeader + "1 ; x=y\r\na\r\n1\t \t;z\r\nb\r\n1 \r\nc\r\n0 ;\r\n\r\n", "abc"},
			{chunkedHeader + chunk + "A ;x\r\n0123456789\r\n" + chunk + "0\r\n\r\n", framingInPayload + "0123456789" + framingInPayload},
			{chunkedHeader + "1 2\r\na\r\n0\r\n\r\n", "invalid"},
			{chunkedHeader + " 1\r\na\r\n0\r\n\r\n", "invalid"},
			{chunkedHeader + "1 ;x\na\r\n0\r\n\r\n", "invalid"},
			// The second request is read together with the first one's body.
			{previous + strings.Repeat("x", 5000) + chunkedHeader + chunk + "0\r\n\r\n", framingInPayload},
		} {
			for _, split := range []func(io.Reader) io.Reader{iotest.DataErrReader, iotest.OneByteReader} {
				conn, err := net.Dial("tcp", s.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				if useTLS {
					conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
				}
				_ = conn.SetDeadline(time.Now().Add(time.Minute))
				responses := bufio.NewReader(conn)
				for range 2 { // on a new connection, and on a reused one
					_, _ = io.Copy(conn, split(strings.NewReader(c.request)))
					got := readLastBody(t, responses, strings.Count(c.request, "POST"))
					if got != c.want {
						t.Errorf("%.200q with TLS=%v: got %q, want %q", c.request, useTLS, got, c.want)
					}
					if got == "invalid" {
						break
					}
				}
				_ = conn.Close()
			}
		}
	}
}

func readLastBody(t *testing.T, responses *bufio.Reader, count int) string {
	t.Helper()
	var body []byte
	for range count {
		response, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, _ = io.ReadAll(response.Body)
	}
	return string(body)
}

// The scanner must not change a body that net/http accepts, and may make only bodies with such blanks valid.
func FuzzChunkScanner(f *testing.F) {
	for _, seed := range []string{"1 ;x\r\na\r\n0\r\n", "5 \r\n1 ;\r\n\r\n0\r\n", "1 1\r\na\r\n0\r\n", "ffffffffffffffff\r\n1 ;"} {
		f.Add([]byte(seed), uint8(2))
	}
	blanksBeforeExtension := regexp.MustCompile(`[0-9a-fA-F][ \t]+;`)
	f.Fuzz(func(t *testing.T, body []byte, split uint8) {
		rewritten := bytes.Clone(body)
		var s chunkScanner
		cut := min(int(split), len(body))
		s.rewrite(rewritten[:cut])
		s.rewrite(rewritten[cut:])
		want, wantErr := io.ReadAll(httputil.NewChunkedReader(bytes.NewReader(body)))
		got, err := io.ReadAll(httputil.NewChunkedReader(bytes.NewReader(rewritten)))
		mayDiffer := wantErr != nil && blanksBeforeExtension.Match(body)
		isSame := len(got) == len(want) && (err == nil) == (wantErr == nil)
		if !bytes.HasPrefix(got, want) || (!mayDiffer && !isSame) {
			t.Errorf("%q: got %q and %v, want %q and %v", body, got, err, want, wantErr)
		}
	})
}
