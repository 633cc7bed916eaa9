package replicas

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/shared/probe"
)

// hookClient calls shutdown hooks: the URLs of a function that get a POST before it is stopped. It uses no
// keep-alive, redirects or proxy.
var hookClient = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// postHook calls a shutdown hook. Any 2xx or 3xx status is a success.
func postHook(ctx context.Context, url string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return fmt.Errorf("calling %s: %w", url, err)
	}
	res, err := hookClient.Do(req)
	if err != nil {
		return err // already includes the method and URL
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 4096) // only the status matters
	if res.StatusCode < 200 || res.StatusCode > 399 {
		return &probe.StatusError{Method: req.Method, Path: req.URL.Path, Code: res.StatusCode}
	}
	return nil
}
