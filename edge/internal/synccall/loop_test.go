package synccall_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
)

// The function proxies every request back to the edge under its own host name, as Vite does without changeOrigin.
func TestProxyLoopGets508(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		header    http.Header
		body      string
		usesHTTP2 bool
		garbles   bool // the function's proxy damages the count
	}{
		"GET":                    {},
		"POST":                   {body: "x"},
		"WebSocket":              {header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}},
		"HTTP/2":                 {usesHTTP2: true},
		"gRPC":                   {header: http.Header{"Content-Type": {"application/grpc"}}, body: "x", usesHTTP2: true},
		"malformed from caller":  {header: http.Header{header.HopsField: {"none"}}},
		"malformed at every hop": {garbles: true},
	} {
		for _, useFastPath := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", fast path ", useFastPath), func(t *testing.T) {
				t.Parallel()
				transport := &http.Transport{Protocols: &http.Protocols{}}
				transport.Protocols.SetHTTP1(!c.usesHTTP2)
				transport.Protocols.SetUnencryptedHTTP2(c.usesHTTP2)
				defer transport.CloseIdleConnections()
				function := httptest.NewUnstartedServer(nil)
				t.Cleanup(function.Close)
				config := edgetest.Config{
					FastPath: useFastPath,
					ConfigureCalls: func(calls *synccall.Handler) {
						calls.UpgradeSlots = quota.NewPool("upgraded connections", 100, quota.Rule{Percent: 100})
					},
				}
				e := edgetest.Start(t, config, function.Listener.Addr().String())
				var passes atomic.Int32
				function.Config.Handler = &httputil.ReverseProxy{
					Transport: transport,
					Rewrite: func(r *httputil.ProxyRequest) {
						r.Out.URL.Scheme = "http"
						r.Out.URL.Host = e.Addr
						if c.garbles {
							r.Out.Header[header.HopsField] = []string{"?", "0, " + r.In.Header.Get(header.HopsField) + ";x"}
						}
						if passes.Add(1) > 10*header.MaxHops {
							r.Out.URL.Path = "/private" // ends a loop that the edge has missed
						}
					},
				}
				function.Config.Protocols = &http.Protocols{}
				function.Config.Protocols.SetHTTP1(true)
				function.Config.Protocols.SetUnencryptedHTTP2(true)
				function.Start()

				client := &http.Client{Transport: transport, Timeout: time.Minute}
				for range 3 { // later rounds use connections that have moved to the event loop
					passes.Store(0)
					method := http.MethodGet
					if c.body != "" {
						method = http.MethodPost
					}
					request, _ := http.NewRequest(method, "http://"+e.Addr+"/api", strings.NewReader(c.body))
					request.Host = "app.example.com"
					if c.header != nil {
						request.Header = c.header
					}
					response, err := client.Do(request)
					if err != nil {
						t.Fatal(err)
					}
					body, _ := io.ReadAll(response.Body)
					response.Body.Close()
					body = append(body, response.Header.Get("Grpc-Message")...)
					isRefused := response.StatusCode == http.StatusLoopDetected
					if name == "gRPC" {
						isRefused = response.Header.Get("Grpc-Status") == "13"
					}
					if !isRefused || passes.Load() != 32 || !strings.Contains(string(body), "changeOrigin") {
						t.Fatalf("after %d passes: %d %s", passes.Load(), response.StatusCode, body)
					}
				}
			})
		}
	}
}
