package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// askTimeout is how long an edge may take to answer what is no call of a function.
	askTimeout = 10 * time.Second
	// maxAnswer bounds what is read of such an answer, in bytes.
	maxAnswer = 64 << 20
)

// Variables reads which edge a person names by SLIMFAAS_URL, and their key, SLIMFAAS_API_KEY. Empty: not set.
func Variables(environ []string) (address, key string) {
	for _, line := range environ {
		switch name, value, _ := strings.Cut(line, "="); name {
		case "SLIMFAAS_URL":
			address = value
		case "SLIMFAAS_API_KEY":
			key = value
		}
	}
	return address, key
}

// Edge is an edge to ask.
type Edge struct {
	url, key string
	http     *http.Client
	close    func()
}

// withScheme completes host:port, as people type it. A host alone stays a mistake: it may stand for https, and a key
// must not travel unencrypted by a guess.
func withScheme(address string) string {
	u, err := url.Parse("//" + address)
	switch {
	case err != nil || u.Port() == "":
		return address
	case u.Port() == "443":
		return "https://" + address
	}
	return "http://" + address
}

// NewEdge is the edge at host:port, http://host:port or https://host. key is shown as SlimFaas-Api-Key; empty: none.
// end ends what leads there, such as a tunnel; nil: nothing has to end.
func NewEdge(address, key string, end func()) (*Edge, error) {
	address = withScheme(address)
	if u, err := url.Parse(address); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%q is no address of an edge: SLIMFAAS_URL is host:port or https://host", address)
	}
	return &Edge{
		url: strings.TrimRight(address, "/"), key: key, close: end,
		http: &http.Client{
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableCompression: true},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

// URL is where the edge is, without a slash at its end.
func (e *Edge) URL() string { return e.url }

// Close ends the connections to the edge, and what leads there.
func (e *Edge) Close() {
	e.http.CloseIdleConnections()
	if e.close != nil {
		e.close()
	}
}

// send sends a request. The answer's body is the caller's to close.
func (e *Edge) send(ctx context.Context, method, path string, header http.Header, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, e.url+path, body)
	if err != nil {
		return nil, fmt.Errorf("making the request: %w", err)
	}
	for name, values := range header {
		request.Header[name] = values
	}
	if e.key != "" {
		request.Header.Set("SlimFaas-Api-Key", e.key)
	}
	answer, err := e.http.Do(request)
	if err != nil {
		var at *url.Error
		if errors.As(err, &at) {
			err = at.Err // the address is in our words
		}
		return nil, fmt.Errorf("no edge answers at %s: %w", e.url, err)
	}
	return answer, nil
}

// refused is an answer that is no success.
type refused struct {
	status int
	kind   string // the type of the problem; empty: it is none of ours
	says   string
}

func (r *refused) Error() string { return r.says }

// missing reports whether err is a 404 that does not explain itself.
func missing(err error) bool {
	var r *refused
	return errors.As(err, &r) && r.status == http.StatusNotFound && r.kind != "urn:slimfaas:not-a-function"
}

// refusal reads why an edge, or a function behind it, refuses. Nil: it does not.
func refusal(answer *http.Response) error {
	if answer.StatusCode < http.StatusBadRequest {
		return nil
	}
	var problem struct {
		Type   string `json:"Type"`
		Title  string `json:"Title"`
		Detail string `json:"Detail"`
	}
	_ = json.NewDecoder(io.LimitReader(answer.Body, 64<<10)).Decode(&problem) // anything else than a problem says no more than its status
	says := "the answer is " + answer.Status
	if text := cmp.Or(problem.Detail, problem.Title); text != "" {
		says = fmt.Sprintf("%s (%d)", strings.Join(strings.Fields(text), " "), answer.StatusCode)
	}
	return &refused{status: answer.StatusCode, kind: problem.Type, says: says}
}

// Ask sends JSON, where there is any, and reads a JSON answer into the value behind into, where there is one.
func (e *Edge) Ask(ctx context.Context, method, path string, ask, into any, header ...string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return e.ask(ctx, method, path, ask, into, header...)
}

// ask is Ask without a limit of time.
func (e *Edge) ask(ctx context.Context, method, path string, ask, into any, header ...string) error {
	fields := http.Header{"Accept": {"application/json"}}
	for i := 0; i+1 < len(header); i += 2 {
		fields.Set(header[i], header[i+1])
	}
	var body io.Reader
	if ask != nil {
		text, err := json.Marshal(ask)
		if err != nil {
			return fmt.Errorf("encoding the request: %w", err)
		}
		body = bytes.NewReader(text)
		fields.Set("Content-Type", "application/json")
	}
	answer, err := e.send(ctx, method, path, fields, body)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if err := refusal(answer); err != nil {
		return err
	}
	if into == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(into); err != nil {
		return fmt.Errorf("the answer of %s is not that of an edge: %w", e.url, err)
	}
	return nil
}
