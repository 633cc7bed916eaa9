package replicas

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/probe"
)

// postHook calls the shutdown hook of fn: a URL that gets a POST before the process is stopped. Any 2xx or 3xx status
// is a success. It uses no keep-alive, redirects or proxy.
func postHook(ctx context.Context, url string, fn *manifest.Function) error {
	transport := &http.Transport{DisableKeepAlives: true}
	if fn.Spec.H2C {
		transport = probe.WithH2C(transport)
	}
	ctx, cancel := context.WithTimeout(ctx, fn.Shutdown.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return fmt.Errorf("calling %s: %w", url, err)
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("calling %s: %w", url, err)
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 4096) // only the status matters
	if res.StatusCode < 200 || res.StatusCode > 399 {
		return &probe.StatusError{Method: req.Method, Path: req.URL.Path, Code: res.StatusCode}
	}
	return nil
}
