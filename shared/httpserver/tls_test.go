package httpserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// newCertFiles issues a certificate for names, and loads it as a program would.
func newCertFiles(t *testing.T, ca *tlsconf.Authority, names ...string) *tlsconf.Files {
	t.Helper()
	dir := t.TempDir()
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), names...); err != nil {
		t.Fatal(err)
	}
	f, err := tlsconf.Open(dir, slog.New(slog.DiscardHandler), names...)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestTokenOverTLSRequiresCertificateOfSameRole(t *testing.T) {
	t.Parallel()
	ca, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	handler := RequireToken(map[string]string{"edge": "e", "scaler": "s"}, http.HandlerFunc(func(
		w http.ResponseWriter, r *http.Request,
	) {
		_, _ = io.WriteString(w, r.Proto+" "+CallerRole(r.Context()))
	}))
	url, _, _ := startServer(t, Options{
		Handler: handler,
		TLS:     newCertFiles(t, ca, "queue").Server(tlsconf.Names("edge", "scaler")),
	}, time.Second)
	get := func(url, token string, config *tls.Config) (int, string) {
		t.Helper()
		var p http.Protocols
		p.SetHTTP2(config != nil)
		p.SetHTTP1(config == nil)
		transport := &http.Transport{Protocols: &p, TLSClientConfig: config}
		defer transport.CloseIdleConnections()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+token)
		resp, err := (&http.Client{Transport: transport}).Do(request)
		if err != nil {
			return 0, err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.StatusCode, string(body)
	}
	httpsURL := strings.Replace(url, "http://", "https://", 1)
	edgeTLS := newCertFiles(t, ca, "edge").Client(tlsconf.Names("queue"))
	for _, c := range []struct {
		what, url, token string
		config           *tls.Config
		status           int
		body             string
	}{
		{"an edge", httpsURL, "e", edgeTLS, http.StatusOK, "HTTP/2.0 edge"},
		{"an edge with the scaler's token", httpsURL, "s", edgeTLS, http.StatusUnauthorized, ""},
		{"an edge without a token", httpsURL, "", edgeTLS, http.StatusUnauthorized, ""},
		{"a node of the queue", httpsURL, "e", newCertFiles(t, ca, "queue").Client(tlsconf.Names("queue")), 0, ""},
		{"no certificate", httpsURL, "e", &tls.Config{InsecureSkipVerify: true}, 0, ""},
		{"no TLS", url, "e", nil, http.StatusBadRequest, ""},
	} {
		status, body := get(c.url, c.token, c.config)
		if status != c.status {
			t.Errorf("%s: status = %d, want %d; body: %s", c.what, status, c.status, body)
		}
		if c.body != "" && body != c.body {
			t.Errorf("%s: body = %q, want %q", c.what, body, c.body)
		}
	}
}
