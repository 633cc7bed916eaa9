package transparency

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// viaSlimFaas is the name of the endpoint that goes through SlimFaas.
const viaSlimFaas = "through SlimFaas"

// allEndpoints returns the reference endpoints of a function and its endpoint through SlimFaas.
func allEndpoints(t *testing.T, s serverStack, function string) []namedURL {
	return append(referenceEndpoints(t, s.wakeReplica(t, function)), namedURL{viaSlimFaas, s.functionURL(function)})
}

// testParityWithOtherProxies checks that what works through nginx or httputil.ReverseProxy also works through
// SlimFaas.
func testParityWithOtherProxies(t *testing.T, s serverStack, function string) {
	endpoints := allEndpoints(t, s, function)
	t.Run("duplicate chunked encoding", func(t *testing.T) {
		checkEndpoints(t, endpoints, func(url string) error {
			got, err := doRequest(t, http.MethodGet, url+"/twice", nil)
			return expectOK(got, err, "once, whole\n")
		})
	})
	t.Run("localhost", func(t *testing.T) {
		testLocalhostAddresses(t, endpoints)
	})
	t.Run("reason phrase and header case", func(t *testing.T) {
		testReasonPhraseAndHeaderCase(t, endpoints)
	})
	// These transfers keep the server busy, so they come last. The pause exceeds the function's HttpTimeout of 4 s.
	testCallerPauses(t, endpoints, time.Duration(pickSize(4500, 40_000))*time.Millisecond)
}

// checkEndpoints runs check against all endpoints concurrently. Only a failure through SlimFaas fails the
// test; the other results are logged for comparison.
func checkEndpoints(t *testing.T, endpoints []namedURL, check func(url string) error) {
	t.Helper()
	results := make([]error, len(endpoints))
	durations := make([]time.Duration, len(endpoints))
	var wg sync.WaitGroup
	for i, ep := range endpoints {
		wg.Go(func() {
			start := time.Now()
			results[i] = check(ep.url)
			durations[i] = time.Since(start).Round(time.Millisecond)
		})
	}
	wg.Wait()
	for i, ep := range endpoints {
		switch err := results[i]; {
		case err == nil:
			t.Logf("figure: %s: works, in %s", ep.name, durations[i])
		case ep.name == viaSlimFaas:
			t.Errorf("the check failed %s: %v", ep.name, err)
		default:
			t.Logf("figure: %s: %v", ep.name, err)
		}
	}
}

// expectOK returns an error unless the request succeeded with status 200 and the wanted body.
func expectOK(got response, err error, want string) error {
	if err != nil {
		return err
	}
	if got.status != http.StatusOK || got.body != want {
		return fmt.Errorf("%d %q, want %q", got.status, truncate(got.body), want)
	}
	return nil
}

// testCallerPauses checks that a caller may pause during an upload, as a piped database dump does, and during
// a download, as a music player does.
func testCallerPauses(t *testing.T, endpoints []namedURL, pause time.Duration) {
	t.Run("an upload pauses", func(t *testing.T) {
		t.Parallel()
		const halfBodyBytes = 400_000
		checkEndpoints(t, endpoints, func(url string) error {
			reader, writer := io.Pipe()
			defer reader.Close() // unblocks the sending goroutine
			go func() {
				_, err := io.WriteString(writer, strings.Repeat("x", halfBodyBytes))
				notify.Sleep(t.Context(), pause)
				if err == nil {
					_, err = io.WriteString(writer, strings.Repeat("x", halfBodyBytes))
				}
				_ = writer.CloseWithError(err)
			}()
			got, err := doRequest(t, http.MethodPost, url+"/upload", reader)
			return expectOK(got, err, fmt.Sprintf("POST /upload %d %d\n", 2*halfBodyBytes, 2*halfBodyBytes*'x'))
		})
	})
	t.Run("a download pauses", func(t *testing.T) {
		t.Parallel()
		sizeMiB := pickSize(32, 200) // larger than all buffers along the path
		checkEndpoints(t, endpoints, func(url string) error {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
				fmt.Sprintf("%s/large?mib=%d", url, sizeMiB), nil)
			if err != nil {
				return err
			}
			res, err := cluster.Client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			bytesBeforePause, err := io.CopyN(io.Discard, res.Body, 1<<20)
			if err != nil {
				return err
			}
			notify.Sleep(t.Context(), pause) // simulate a slow reader
			bytesAfterPause, err := io.Copy(io.Discard, res.Body)
			if wantBytes := int64(sizeMiB) << 20; err != nil || bytesBeforePause+bytesAfterPause != wantBytes {
				return fmt.Errorf("%d of %d bytes: %w", bytesBeforePause+bytesAfterPause, wantBytes, err)
			}
			return nil
		})
	})
}

// testLocalhostAddresses checks that "localhost" works both for clients that resolve it to 127.0.0.1 and for
// those that resolve it only to ::1. The server itself listens only on 127.0.0.1.
func testLocalhostAddresses(t *testing.T, endpoints []namedURL) {
	if !hasIPv6() {
		t.Skip("this machine has no IPv6")
	}
	for _, ip := range []string{"127.0.0.1", "::1"} {
		client := &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(address)
				return (&net.Dialer{Timeout: testkit.Deadline}).DialContext(ctx, network, net.JoinHostPort(ip, port))
			},
		}}
		defer client.CloseIdleConnections()
		checkEndpoints(t, endpoints, func(url string) error {
			res, err := client.Get(strings.Replace(url, "127.0.0.1", "localhost", 1) + "/")
			if err != nil {
				return fmt.Errorf("localhost as %s: %w", ip, err)
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			return expectOK(response{status: res.StatusCode, body: string(body)}, err, "GET / 0 0\n")
		})
	}
}

// testReasonPhraseAndHeaderCase uses a function that responds with `401 Token expired`, and header names with
// non-canonical case. nginx preserves both but drops api_key. SlimFaas must behave like a direct connection
// or like httputil.ReverseProxy.
func testReasonPhraseAndHeaderCase(t *testing.T, endpoints []namedURL) {
	results := map[string]string{}
	for _, ep := range endpoints {
		text, err := probeHeaderCase(t, ep.url, "/words", "SOAPAction: a\r\napi_key: b\r\n")
		if err != nil {
			t.Fatalf("%s: probing the reason phrase and the header case: %v", ep.name, err)
		}
		t.Logf("figure: %s: %s", ep.name, text)
		results[ep.name] = text
	}
	// "alone" is the name of the endpoint that reaches the server directly.
	if got := results[viaSlimFaas]; got != results["alone"] && got != results["through ReverseProxy"] {
		t.Errorf("reason phrase and headers %s = %q, want %q as alone, or %q as through ReverseProxy",
			viaSlimFaas, got, results["alone"], results["through ReverseProxy"])
	}
}

// probeHeaderCase sends the header fields verbatim. It returns the status line, the spelling of the
// response's x-my-id field, and the spelling of SOAPAction and api_key as the function received them.
func probeHeaderCase(t *testing.T, baseURL, path, fields string) (string, error) {
	target, err := url.Parse(baseURL)
	if err != nil {
		return "", err
	}
	conn, err := (&net.Dialer{Timeout: testkit.Deadline}).DialContext(t.Context(), "tcp", target.Host)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	fmt.Fprintf(conn, "GET %s%s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n%s\r\n",
		target.Path, path, target.Host, fields)
	text, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}
	head, body, found := strings.Cut(string(text), "\r\n\r\n")
	if !found {
		return "", errors.New("no response")
	}
	lines := bufio.NewScanner(strings.NewReader(head))
	lines.Scan()
	observed := []string{lines.Text()}
	for lines.Scan() {
		if name, _, _ := strings.Cut(lines.Text(), ":"); strings.EqualFold(name, "x-my-id") {
			observed = append(observed, name)
		}
	}
	for _, sent := range []string{"SOAPAction", "api_key"} {
		for name := range strings.FieldsSeq(body) {
			if strings.EqualFold(name, sent) {
				observed = append(observed, name)
			}
		}
	}
	return strings.Join(observed, ", "), nil
}
