package httpapi_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) {
	w <- string(p)
	return len(p), nil
}

func TestOwnErrorsCarryGRPCStatus(t *testing.T) {
	t.Parallel()
	logLines := make(lineWriter, 1)
	e := edgetest.Start(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.AccessLog = accesslog.New(slog.New(slog.NewTextHandler(logLines, nil)), 100)
	}}, testkit.FreeAddresses(t, 1)[0])
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for _, c := range []struct {
		path, contentType     string
		bodyBytes             int
		status, loggedStatus  int
		grpcStatus, inMessage string
	}{
		{"/function/nobody/t.T/M", "application/grpc", 5, 200, 404, "12", "urn:slimfaas:"},
		{"/function/app/t.T/M", "application/grpc+proto", 2 << 20, 200, 413, "8", "MaxBodySize"},
		{"/function/nobody/t.T/M", "application/grpc-web", 5, 404, 404, "", ""},
	} {
		resp, err := (&http.Client{Transport: transport}).Post("http://"+e.Addr+c.path, c.contentType,
			strings.NewReader(strings.Repeat("x", c.bodyBytes)))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		message, _ := url.PathUnescape(resp.Header.Get("Grpc-Message"))
		isTrailersOnly := len(body) == 0 && resp.Header.Get("Content-Type") == "application/grpc"
		if resp.StatusCode != c.status {
			t.Errorf("%+v: status = %d, want %d", c, resp.StatusCode, c.status)
		}
		if got := resp.Header.Get("Grpc-Status"); got != c.grpcStatus {
			t.Errorf("%+v: Grpc-Status = %q, want %q", c, got, c.grpcStatus)
		}
		if !strings.Contains(message, c.inMessage) {
			t.Errorf("%+v: Grpc-Message = %q, want it to contain %q", c, message, c.inMessage)
		}
		if want := c.grpcStatus != ""; isTrailersOnly != want {
			t.Errorf("%+v: trailers only = %t, want %t; header %v, body %q", c, isTrailersOnly, want, resp.Header, body)
		}
		if line := <-logLines; !strings.Contains(line, fmt.Sprint("status=", c.loggedStatus)) {
			t.Errorf("%+v: logged %s", c, line)
		}
	}
}

// A proxy that asks a login service passes on the visitor's Content-Type, and would take a gRPC error's 200 for a yes.
func TestGETGetsNoGRPCStatus(t *testing.T) {
	t.Parallel()
	e := edgetest.Start(t, edgetest.Config{})
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+e.Addr+"/function/app/verify", nil)
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Prefer": {"wait=0"}}
	resp, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("status of a GET to a sleeping function = %d, want 503", resp.StatusCode)
	}
}

func TestDefaultSizeLimitEndsWithGRPCResponse(t *testing.T) {
	t.Parallel()
	const bodyBytes = 3 << 20 // the test edge's limit is 1 MiB
	for name, c := range map[string]struct {
		responseType      string // empty: the function responds after the request
		edgeLimitExplicit bool
		wantGRPCStatus    string // empty: the stream is reset
	}{
		"gRPC response":  {"application/grpc", false, "0"},
		"explicit limit": {"application/grpc", true, "8"},
		"no response":    {"", false, "8"},
		"other response": {"text/plain", false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var protocols http.Protocols
			protocols.SetUnencryptedHTTP2(true)
			app := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if c.responseType != "" {
					w.Header().Set("Content-Type", c.responseType)
					w.(http.Flusher).Flush()
				}
				if n, _ := io.Copy(io.Discard, r.Body); n == bodyBytes {
					w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
				}
			}))
			app.Config.Protocols = &protocols
			app.Start()
			t.Cleanup(app.Close)
			e := edgetest.Start(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
				o.MaxBodyBytesIsExplicit = c.edgeLimitExplicit
			}}, app.Listener.Addr().String())
			transport := &http.Transport{Protocols: &protocols}
			defer transport.CloseIdleConnections()

			body, writer := io.Pipe()
			send := func() {
				_, _ = writer.Write(make([]byte, bodyBytes))
				writer.Close()
			}
			if c.responseType == "" {
				go send()
			}
			resp, err := (&http.Client{Transport: transport}).Post("http://"+e.Addr+"/function/app/t.T/M",
				"application/grpc", body)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if c.responseType != "" {
				go send()
			}
			_, _ = io.ReadAll(resp.Body)
			grpcStatus := resp.Header.Get("Grpc-Status") + resp.Trailer.Get("Grpc-Status")
			if resp.StatusCode != http.StatusOK {
				t.Errorf("status = %d, want 200", resp.StatusCode)
			}
			if grpcStatus != c.wantGRPCStatus {
				t.Errorf("Grpc-Status = %q, want %q; header %v, trailer %v",
					grpcStatus, c.wantGRPCStatus, resp.Header, resp.Trailer)
			}
		})
	}
}
