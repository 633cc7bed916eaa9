package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// requestTimeout limits an API request to the edge. It does not apply to function calls.
	requestTimeout = 10 * time.Second
	// maxResponseBytes limits the size of an API response.
	maxResponseBytes = 64 << 20
)

// EdgeFromEnv returns the values of SLIMFAAS_URL and SLIMFAAS_API_KEY in environ. An unset variable yields
// "".
func EdgeFromEnv(environ []string) (address, key string) {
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

// Edge is an HTTP client for one edge.
type Edge struct {
	// Processes adds the helper processes of a local stack to merged logs. It may be nil.
	Processes ProcessLogs
	// Pods reads the logs that the scaler is not permitted to read. It may be nil.
	Pods PodLogs
	// Suggest formats the commands that messages suggest.
	Suggest wire.Suggester

	platform    Platform // may be nil
	url, apiKey string
	client      *http.Client
	onClose     func()
}

// addDefaultScheme adds a scheme to an address of the form host:port. A host without a port is left as it is,
// and NewEdge then rejects it: the user may have meant https, and guessing http would send the API key
// unencrypted.
func addDefaultScheme(address string) string {
	u, err := url.Parse("//" + address)
	switch {
	case err != nil || u.Port() == "":
		return address
	case u.Port() == "443":
		return "https://" + address
	}
	return "http://" + address
}

// NewEdge returns a client for the edge at host:port, http://host:port or https://host. If key is not empty,
// it is sent as SlimFaas-Api-Key. If onClose is not nil, Close calls it, for example to shut down a tunnel.
func NewEdge(address, key string, onClose func()) (*Edge, error) {
	address = addDefaultScheme(address)
	if u, err := url.Parse(address); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("invalid address %q: set SLIMFAAS_URL to host:port or https://host", address)
	}
	return &Edge{
		url:     strings.TrimRight(address, "/"),
		apiKey:  key,
		onClose: onClose,
		client: &http.Client{
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableCompression: true},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

// URL returns the edge's base URL without a trailing slash.
func (e *Edge) URL() string { return e.url }

// Close closes idle connections and calls the function that was passed to NewEdge.
func (e *Edge) Close() {
	e.client.CloseIdleConnections()
	if e.onClose != nil {
		e.onClose()
	}
}

// send sends a request with the API key. The caller must close the response body.
func (e *Edge) send(
	ctx context.Context, method, path string, header http.Header, body io.Reader,
) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, e.url+path, body)
	if err != nil {
		return nil, fmt.Errorf("creating the request: %w", err)
	}
	maps.Copy(request.Header, header)
	if e.apiKey != "" {
		request.Header.Set("SlimFaas-Api-Key", e.apiKey)
	}
	resp, err := e.client.Do(request)
	if err != nil {
		if urlErr, ok := errors.AsType[*url.Error](err); ok {
			err = urlErr.Err // the message below already has the address
		}
		return nil, fmt.Errorf("cannot connect to SlimFaas at %s: %w", e.url, err)
	}
	return resp, nil
}

// responseError is an HTTP error response.
type responseError struct {
	status      int
	problemType string // the "type" of a problem details body, if any
	message     string
}

func (r *responseError) Error() string { return r.message }

// isNotFound reports whether err is a 404 response, which means that the resource is missing or that the
// route is for operators only. It returns false for the problem type "urn:slimfaas:not-a-function", whose
// message already explains the cause and should be shown unchanged.
func isNotFound(err error) bool {
	var r *responseError
	return errors.As(err, &r) && r.status == http.StatusNotFound && r.problemType != "urn:slimfaas:not-a-function"
}

// IsNotFound reports whether the edge has responded that a resource is missing, or hidden from this caller.
func IsNotFound(err error) bool { return isNotFound(err) }

// checkResponse returns a *responseError if resp has a status of 400 or above, and nil otherwise.
func checkResponse(resp *http.Response) error {
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	var problem struct {
		Type   string `json:"Type"`
		Title  string `json:"Title"`
		Detail string `json:"Detail"`
	}
	// If the body is not a problem details object, the status alone is reported.
	_ = json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&problem)
	message := "the server responded with " + resp.Status
	if text := cmp.Or(problem.Detail, problem.Title); text != "" {
		message = fmt.Sprintf("%s (%d)", strings.Join(strings.Fields(text), " "), resp.StatusCode)
	}
	return &responseError{status: resp.StatusCode, problemType: problem.Type, message: message}
}

// DoJSON sends a request with input as its JSON body and decodes the JSON response into output. Either may be
// nil. header holds alternating names and values. The request times out after 10 seconds.
func (e *Edge) DoJSON(ctx context.Context, method, path string, input, output any, header ...string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return e.doJSONNoTimeout(ctx, method, path, input, output, header...)
}

// doJSONNoTimeout is like DoJSON, but only ctx limits how long it takes.
func (e *Edge) doJSONNoTimeout(ctx context.Context, method, path string, input, output any, header ...string) error {
	requestHeader := http.Header{"Accept": {"application/json"}}
	for i := 0; i+1 < len(header); i += 2 {
		requestHeader.Set(header[i], header[i+1])
	}
	var body io.Reader
	if input != nil {
		text, err := json.Marshal(input)
		if err != nil {
			return fmt.Errorf("encoding the request: %w", err)
		}
		body = bytes.NewReader(text)
		requestHeader.Set("Content-Type", "application/json")
	}
	resp, err := e.send(ctx, method, path, requestHeader, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		return err
	}
	if output == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(output); err != nil {
		return fmt.Errorf("unexpected response from %s (is it a SlimFaas edge?): %w", e.url, err)
	}
	return nil
}
