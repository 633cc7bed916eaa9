// Package probe checks whether a replica is ready. It follows the kubelet's rules: a status from 200 to 399
// is a success, a redirect to the same host is followed, a redirect to another host is a success, and each
// probe uses a new connection.
package probe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxResponseBytes is how much of a response is read. The body is drained so that the server sees an
	// orderly close.
	maxResponseBytes = 16 << 10
	// maxSearchBytes is how much of a body is searched for Health.Contains.
	maxSearchBytes = 64 << 10
)

// Prober sends readiness probes. The zero value uses the default dialer.
type Prober struct {
	// UserAgent is the User-Agent header of HTTP probes.
	UserAgent string
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	Connect   time.Duration // the timeout for connecting; if 0, only the context applies
	// Stays disables following redirects: the prober stays on the first URL. Every redirect then counts as a
	// success, as with curl without -L.
	Stays bool
	// BodyTimeout limits the reading of a response's body, which may be an endless stream. If it is 0, only the
	// context applies.
	BodyTimeout time.Duration
	// H2C is true if the replica's port for calls speaks HTTP/2 without TLS. Other ports get HTTP/1.1.
	H2C bool
}

// StatusError is returned for an HTTP response whose status is not a success.
type StatusError struct {
	Method, Path string
	Code         int
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s %s returned %d", e.Method, e.Path, e.Code)
}

// IsNotFound reports whether an error from Probe is a 404: the server responds, but does not serve the path
// (yet).
func IsNotFound(err error) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Code == http.StatusNotFound
}

// maxNotFoundDelay caps the backoff for a path that responds with 404.
const maxNotFoundDelay = time.Second

// NotFoundRetryDelay returns how long to wait before probing again a path that has responded with 404 for
// missingFor: a quarter of that time up to one second, but at least minDelay. A server that registers its
// routes late is then found ready quickly, while one that lacks the path logs few requests.
func NotFoundRetryDelay(missingFor, minDelay time.Duration) time.Duration {
	return max(minDelay, min(missingFor/4, maxNotFoundDelay))
}

// Probe probes the replica at host once, and returns nil if it is ready. port is the replica's port for
// calls, which health.Port overrides. An error may be a *StatusError, or wrap syscall.ECONNREFUSED,
// ErrNotHTTP or ErrClosed.
func (p Prober) Probe(ctx context.Context, host string, port int, health *function.Health) error {
	if health.None {
		return nil
	}
	callPort := strconv.Itoa(port)
	if health.Port > 0 {
		port = health.Port
	}
	target, err := url.Parse("http://" + net.JoinHostPort(host,
		strconv.Itoa(port)) + "/" + strings.TrimPrefix(health.Path, "/"))
	if err != nil {
		return fmt.Errorf("probing GET %s: %w", health.Path, err)
	}
	for range maxRedirects {
		send := sendHTTP1
		if p.H2C && target.Port() == callPort {
			send = sendH2C
		}
		next, err := p.probeOnce(ctx, target, health, send)
		if err != nil || next == nil {
			return err
		}
		target = next
	}
	return fmt.Errorf("GET %s was redirected more than %d times", health.Path, maxRedirects)
}

// maxRedirects is the kubelet's limit on redirects.
const maxRedirects = 10

// probeOnce probes a single URL. It returns the next URL if the response is a redirect to follow, and nil if
// the result is final.
func (p Prober) probeOnce(
	ctx context.Context, target *url.URL, health *function.Health, send sendFunc,
) (next *url.URL, err error) {
	conn, err := p.dial(ctx, target.Host)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// Without a path this is a TCP probe, for which connecting is enough.
	if health.Path == "" {
		return nil, nil
	}
	return p.probeHTTP(ctx, conn, target, health, send)
}

func (p Prober) dial(ctx context.Context, address string) (net.Conn, error) {
	if p.Connect > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.Connect)
		defer cancel()
	}
	dial := p.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("connecting for the health check: %w", err)
	}
	return conn, nil
}

// probeHTTP sends a GET request for target on conn and checks the response. Its results are those of
// probeOnce.
func (p Prober) probeHTTP(
	ctx context.Context, conn net.Conn, target *url.URL, health *function.Health, send sendFunc,
) (next *url.URL, err error) {
	// A deadline in the past interrupts blocked I/O when ctx is done.
	interrupt := func() { _ = conn.SetDeadline(time.Unix(1, 0)) }
	defer context.AfterFunc(ctx, interrupt)()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("probing GET %s: %w", target.Path, err)
	}
	request.Close = true
	request.Header.Set("User-Agent", p.UserAgent)
	for name, value := range health.Headers {
		if strings.EqualFold(name, "Host") {
			request.Host = value
			continue
		}
		request.Header.Set(name, value)
	}
	limit := int64(maxResponseBytes)
	if health.Contains != "" {
		limit += maxSearchBytes
	}
	response, err := send(conn, request, limit)
	if err != nil {
		return nil, noResponseError(ctx, health, err)
	}
	if p.BodyTimeout > 0 {
		defer time.AfterFunc(p.BodyTimeout, interrupt).Stop()
	}
	if next := sameHostRedirect(target, response); next != nil && !p.Stays {
		_ = response.Body.Close()
		return next, nil
	}
	return nil, checkResponse(ctx, response, health)
}

// sameHostRedirect returns the target of a redirect to the same scheme and host, or nil for any other
// response.
func sameHostRedirect(requestURL *url.URL, response *http.Response) *url.URL {
	location := response.Header.Get("Location")
	if response.StatusCode < 301 || response.StatusCode > 308 || response.StatusCode == http.StatusNotModified ||
		location == "" {
		return nil
	}
	redirectURL, err := requestURL.Parse(location)
	if err != nil || redirectURL.Scheme != requestURL.Scheme || redirectURL.Hostname() != requestURL.Hostname() {
		return nil
	}
	if redirectURL.Port() == "" {
		redirectURL.Host = net.JoinHostPort(redirectURL.Hostname(), "80")
	}
	return redirectURL
}

// checkResponse returns nil if the response shows that the replica is ready: its status is from 200 to 399,
// and its body contains health.Contains, if set. It closes the body.
func checkResponse(ctx context.Context, response *http.Response, health *function.Health) error {
	defer response.Body.Close()
	if response.StatusCode < 200 || response.StatusCode > 399 {
		_, _ = io.Copy(io.Discard, response.Body) // only the status matters
		return &StatusError{Method: http.MethodGet, Path: health.Path, Code: response.StatusCode}
	}
	if health.Contains == "" {
		_, _ = io.Copy(io.Discard, response.Body)
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxSearchBytes))
	switch {
	case bytes.Contains(body, []byte(health.Contains)):
		return nil
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return noResponseError(ctx, health, err)
	}
	return fmt.Errorf("GET %s returned %d, but the body does not contain %q",
		health.Path, response.StatusCode, health.Contains)
}

// noResponseError returns the error for a probe that got no complete response.
func noResponseError(ctx context.Context, health *function.Health, err error) error {
	if ctx.Err() != nil {
		err = ctx.Err() // more informative than the I/O timeout that it caused
	}
	return fmt.Errorf("GET %s got no response: %w", health.Path, err)
}

// ToWire converts a probe to the protobuf form that edges receive, so that they can probe a starting replica
// themselves. The result has the kind NONE if edges must instead wait for the orchestrator, such as Kubernetes, to
// report the replica ready. That includes any SuccessThreshold above 1, because only the orchestrator counts
// consecutive successes.
func ToWire(health *function.Health) *wire.Probe {
	switch {
	case health == nil || health.None || health.SuccessThreshold > 1:
		return &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE}
	case health.Path == "":
		return &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP, Port: uint32(health.Port)}
	}
	return &wire.Probe{
		Kind:     wire.ProbeKind_PROBE_KIND_HTTP,
		Path:     health.Path,
		Port:     uint32(health.Port),
		Headers:  health.Headers,
		Contains: health.Contains,
	}
}

// FromWire is the inverse of ToWire for a TCP or HTTP probe.
func FromWire(p *wire.Probe) *function.Health {
	return &function.Health{Path: p.GetPath(), Port: int(p.GetPort()), Headers: p.GetHeaders(), Contains: p.GetContains()}
}
