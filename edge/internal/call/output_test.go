package call_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOnlyInternalCallersSeeOutput(t *testing.T) {
	t.Parallel()
	crashing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	defer crashing.Close()
	config := edgetest.Config{ConfigureCalls: func(h *call.Handler) {
		h.Output = &call.OutputReader{ReadLog: func(_ context.Context, _ *wire.ReadLogRequest, w io.Writer) error {
			_, err := io.WriteString(w, strings.Repeat("é", 50_000)+"\n\x1b[31mSyntaxError\x1b[0m: <b>\n")
			return err
		}}
	}}
	for status, replicas := range map[int][]string{503: nil, 502: {crashing.Listener.Addr().String()}} {
		for peer, want := range map[string]bool{"127.0.0.4:1": true, "127.0.0.5:1": false} {
			r := httptest.NewRequest(http.MethodGet, "/function/app/", nil)
			r.Host = "localhost"
			r.RemoteAddr = peer
			r.Header = http.Header{"Prefer": {"wait=0"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Site": {"none"}}
			if replicas != nil {
				r.Header.Del("Prefer")
			}
			w := httptest.NewRecorder()
			edgetest.Start(t, config, replicas...).API.PublicHandler().ServeHTTP(w, r)
			body := w.Body.String()
			if w.Code != status || strings.Contains(body, "SyntaxError: &lt;b&gt;") != want || len(body) > 16<<10 {
				t.Errorf("%s got %d with %d bytes, want %d: %.1000s", peer, w.Code, len(body), status, body)
			}
		}
	}
}
