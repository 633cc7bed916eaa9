// Package probe asks a replica whether it is ready. The kubelet's rules hold: answers from 200 to 399 are good ones, a redirect to the same
// host is followed, one to another host is a good answer, and each question has a connection of its own.
package probe

import (
	"bufio"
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
	// maxRead is how much of an answer is read, with its body, so that the server sees an orderly end.
	maxRead = 16 << 10
	// maxSearched is how much is read of one that must contain a text.
	maxSearched = 64 << 10
)

// Asker asks. The zero value connects as the system does.
type Asker struct {
	UserAgent string
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	Connect   time.Duration // bounds connecting; 0: the context alone does
	// Stays takes every redirect for a good answer, as curl does without -L.
	Stays bool
}

// StatusError is an answer by HTTP that is no good one.
type StatusError struct {
	Method, Path string
	Code         int
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("%s %s answered %d", e.Method, e.Path, e.Code)
}

// Missing says whether an error of Ask means that the server answers, and does not have the path (yet).
func Missing(err error) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Code == http.StatusNotFound
}

// maxAgain is the longest pause between questions for a path that is missing.
const maxAgain = time.Second

// Again is when to ask once more for a path that has been missing for some time: after a quarter of that time, and
// not before pause. So a server that puts its paths up late is ready soon after that, and the log of one without the
// path has few lines about it.
func Again(missing, pause time.Duration) time.Duration {
	return max(pause, min(missing/4, maxAgain))
}

// Ask puts one question to the replica at host, whose calls go to port. Nil: it gave a good answer. Errors: *StatusError, one that wraps
// syscall.ECONNREFUSED, ErrNotHTTP or ErrClosed, and others that say what was wrong.
func (a Asker) Ask(ctx context.Context, host string, port int, how *function.Health) error {
	if how.None {
		return nil
	}
	if how.Port > 0 {
		port = how.Port
	}
	at, err := url.Parse("http://" + net.JoinHostPort(host, strconv.Itoa(port)) + "/" + strings.TrimPrefix(how.Path, "/"))
	if err != nil {
		return fmt.Errorf("asking GET %s: %w", how.Path, err)
	}
	for range maxRedirects {
		next, err := a.question(ctx, at, how)
		if err != nil || next == nil {
			return err
		}
		at = next
	}
	return fmt.Errorf("GET %s leads from one redirect to the next, %d times", how.Path, maxRedirects)
}

// maxRedirects are followed, as by the kubelet.
const maxRedirects = 10

// question puts a question at one address. next is where the same host sends who asks; nil: this was the answer.
func (a Asker) question(ctx context.Context, at *url.URL, how *function.Health) (next *url.URL, err error) {
	conn, err := a.dial(ctx, at.Host)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if how.Path == "" {
		return nil, nil
	}
	return a.get(ctx, conn, at, how)
}

func (a Asker) dial(ctx context.Context, address string) (net.Conn, error) {
	if a.Connect > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.Connect)
		defer cancel()
	}
	dial := a.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("connecting to ask for its health: %w", err)
	}
	return conn, nil
}

func (a Asker) get(ctx context.Context, conn net.Conn, at *url.URL, how *function.Health) (next *url.URL, err error) {
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("asking GET %s: %w", at.Path, err)
	}
	request.Close = true
	request.Header.Set("User-Agent", a.UserAgent)
	for name, value := range how.Headers {
		if strings.EqualFold(name, "Host") {
			request.Host = value
			continue
		}
		request.Header.Set(name, value)
	}
	// A server that speaks first may have closed already. Its bytes can still be read.
	if err := request.Write(conn); err != nil && !isClosed(err) {
		return nil, silent(ctx, how, err)
	}
	most := int64(maxRead)
	if how.Contains != "" {
		most += maxSearched
	}
	in := bufio.NewReader(io.LimitReader(conn, most))
	if err := expectHTTP(in); err != nil {
		return nil, silent(ctx, how, err)
	}
	for {
		response, err := http.ReadResponse(in, request)
		switch {
		case err != nil:
			return nil, silent(ctx, how, err)
		case response.StatusCode < 200 && response.StatusCode != http.StatusSwitchingProtocols:
			continue // and the answer follows
		}
		if next := sameHost(at, response); next != nil && !a.Stays {
			_ = response.Body.Close()
			return next, nil
		}
		return nil, judge(ctx, response, how)
	}
}

// sameHost is where a redirect leads, if that is a place of the same host that can be asked. Nil: it is an answer by itself.
func sameHost(from *url.URL, response *http.Response) *url.URL {
	location := response.Header.Get("Location")
	if response.StatusCode < 301 || response.StatusCode > 308 || response.StatusCode == http.StatusNotModified || location == "" {
		return nil
	}
	to, err := from.Parse(location)
	if err != nil || to.Scheme != from.Scheme || to.Hostname() != from.Hostname() {
		return nil
	}
	if to.Port() == "" {
		to.Host = net.JoinHostPort(to.Hostname(), "80")
	}
	return to
}

func judge(ctx context.Context, response *http.Response, how *function.Health) error {
	defer response.Body.Close()
	if response.StatusCode < 200 || response.StatusCode > 399 {
		_, _ = io.Copy(io.Discard, response.Body) // the answer is its status
		return &StatusError{Method: http.MethodGet, Path: how.Path, Code: response.StatusCode}
	}
	if how.Contains == "" {
		_, _ = io.Copy(io.Discard, response.Body)
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxSearched))
	switch {
	case bytes.Contains(body, []byte(how.Contains)):
		return nil
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		return silent(ctx, how, err)
	}
	return fmt.Errorf("GET %s answered %d without %q", how.Path, response.StatusCode, how.Contains)
}

// silent words the error of a question that got no whole answer.
func silent(ctx context.Context, how *function.Health, err error) error {
	if ctx.Err() != nil {
		err = ctx.Err() // the deadline that follows from it says less
	}
	return fmt.Errorf("GET %s was not answered: %w", how.Path, err)
}

// ToWire states how edges may ask. Nil: they may not, and wait for the orchestrator's word. Several good answers in a row are counted by
// the orchestrator alone.
func ToWire(how *function.Health) *wire.Probe {
	switch {
	case how == nil || how.None || how.SuccessThreshold > 1:
		return &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_NONE}
	case how.Path == "":
		return &wire.Probe{Kind: wire.ProbeKind_PROBE_KIND_TCP, Port: uint32(how.Port)} //nolint:gosec // 0–65535
	}
	return &wire.Probe{
		Kind: wire.ProbeKind_PROBE_KIND_HTTP, Path: how.Path, Port: uint32(how.Port), //nolint:gosec // 0–65535
		Headers: how.Headers, Contains: how.Contains,
	}
}

// FromWire is the way back.
func FromWire(p *wire.Probe) *function.Health {
	return &function.Health{Path: p.GetPath(), Port: int(p.GetPort()), Headers: p.GetHeaders(), Contains: p.GetContains()}
}
