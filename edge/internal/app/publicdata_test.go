package app_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestPublicDataIsLoggedAtStart(t *testing.T) {
	t.Parallel()
	for visibility, want := range map[string]bool{"Public": true, "Private": false} {
		options := testOptions(t)
		options.Data.Visibility = visibility
		var out bytes.Buffer
		a, err := app.New(t.Context(), options, slog.New(slog.NewTextHandler(&out, nil)))
		if err != nil {
			t.Fatal(err)
		}
		a.Close()
		if got := strings.Contains(out.String(), `level=WARN msg="data is public`); got != want {
			t.Errorf("%s: logged %q", visibility, out.String())
		}
	}
}

func TestPublicDataAllowsAnyOriginOnlyIfConfiguredExplicitly(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	wantAllowOriginBySetting := map[string]string{
		"OTHER=1": "", "EDGE_CORS_ALLOW_ORIGIN=": "", "EDGE_CORS_ALLOW_ORIGIN=*": "*", "SlimFaas__CorsAllowOrigin=*": "*",
	}
	urls := map[string]string{} // all edges start first, so that their waits for a function table overlap
	for setting := range wantAllowOriginBySetting {
		options := testOptions(t)
		options.Data.Visibility = "Public"
		options.Access = app.Access{} // testOptions allows every origin
		if _, err := settings.Load("EDGE_", &options.Access, []string{setting}); err != nil {
			t.Fatal(err)
		}
		urls[setting] = startEdge(t, options)
	}
	for setting, want := range wantAllowOriginBySetting {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodOptions, urls[setting]+"/data/sets/a", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Origin": {"http://page.example"}, "Access-Control-Request-Method": {"DELETE"}}
		response, err := testkit.Client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if got := response.Header.Get("Access-Control-Allow-Origin"); got != want {
			t.Errorf("%s: Access-Control-Allow-Origin = %q, want %q", setting, got, want)
		}
	}
}

// startEdge runs an edge until the test ends, and returns the URL of its public port.
func startEdge(t *testing.T, options app.Options) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	a, err := app.New(ctx, options, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	if err := a.Listen(ctx); err != nil {
		t.Fatal(err)
	}
	runResult := make(chan error, 1)
	go func() { runResult <- a.Run(ctx) }()
	t.Cleanup(func() {
		if err := <-runResult; err != nil {
			t.Errorf("the edge stopped with %v", err)
		}
	})
	return "http://" + a.PublicAddr().String()
}
