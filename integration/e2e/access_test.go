package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// sendRawRequest sends a request whose target is not normalized by an HTTP client, and returns the response
// status.
func sendRawRequest(t *testing.T, address, method, target string, header ...string) int {
	t.Helper()
	return harness.SendRawRequest(t, address,
		fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n%s\r\n",
			method, target, strings.Join(append(header, ""), "\r\n")))
}

var accessFunctions = []harness.Function{
	{
		Name: "open", Annotations: map[string]string{
			"ReplicasMin": "1", "PathsStartWithVisibility": "Private:/admin,Public:/shown", "SubscribeEvents": "Private:inside",
		},
	},
	{
		Name: "closed", Annotations: map[string]string{
			"ReplicasMin": "1", "DefaultVisibility": "Private", "PathsStartWithVisibility": "Public:/shown",
		},
	},
}

func TestPrivatePathsStayPrivateInEverySpelling(t *testing.T) {
	runOnSharedCluster(t, accessFunctions, func(c *cluster.Cluster, rec harness.Records) {
		externalIP := cluster.ExternalAddress(t)
		if externalIP == "" {
			t.Skip("this machine has no non-loopback address to act as an external caller")
		}
		harness.WaitForReadyReplicas(c, "open", 1)
		harness.WaitForReadyReplicas(c, "closed", 1)
		port := c.Ports()["edge-0"]["public"]
		externalAddr := fmt.Sprintf("%s:%d", externalIP, port)

		privateTargets := []string{
			"/function/closed/", "/function/closed", "/function/closed/x", "/FUNCTION/closed/x", "/function/open/admin",
			"/function/open/admin/x",
			"/function/open/ADMIN", "/function/open/Admin/x", "/function/open//admin", "/function/open///admin/x",
			"/function/open/./admin", "/function/open/shown/../admin",
			"/function/open/%61dmin", "/function/open/%41DMIN", "/function/open/x/%2e%2e/admin", "/function/open/%2e/admin",
			"/function/open/%2fadmin", "/function/open/%2Fadmin/x",
			"/function/open/x%2f..%2fadmin", "/function/open/shown/%2e%2e/admin", "/function/open/shown%2f..%2fadmin",
			"/function/open/%5cadmin", "/function/open/administration",
			"/async-function/closed/x", "/async-function/open/admin", "/async-function/open//admin",
			"/async-function/open/%61dmin", "/ASYNC-FUNCTION/open/Admin",
			"/publish-event/inside", "/publish-event/inside/x", "/explain/open", "/cluster",
		}
		forgedHeaderSets := [][]string{
			nil, {"X-Forwarded-For: 127.0.0.1"}, {"X-Forwarded-For: 127.0.0.1, 127.0.0.1"}, {"X-Forwarded-For: ::1"},
			{"X-Real-Ip: 127.0.0.1"},
			{"Forwarded: for=127.0.0.1"}, {"X-Forwarded-For: 127.0.0.1", "Connection: X-Forwarded-For"}, {"X-SlimFaas-Job: x"},
			{"Host: 127.0.0.1:5001"},
		}
		requestsBefore := len(rec.Requests(t, "open")) + len(rec.Requests(t, "closed"))
		for _, target := range privateTargets {
			method := "GET"
			if strings.Contains(target, "publish") {
				method = "POST"
			}
			for _, headers := range forgedHeaderSets {
				if len(headers) == 1 && strings.HasPrefix(headers[0], "Host:") && target != "/function/closed/x" &&
					target != "/explain/open" {
					continue // the server rejects two Host headers, so two targets are enough
				}
				got := sendRawRequest(t, externalAddr, method, target, headers...)
				if got != 404 && got != 400 {
					t.Errorf("from an external address %s %s %v returned %d, want 404", method, target, headers, got)
				}
			}
		}
		if requestsAfter := len(rec.Requests(t, "open")) + len(rec.Requests(t, "closed")); requestsAfter != requestsBefore {
			t.Errorf("%d calls from an external address reached a private path", requestsAfter-requestsBefore)
		}
		for _, target := range []string{
			"/function/open/x", "/function/open/shown/x", "/function/closed/shown", "/function/open/x/y/",
		} {
			if got := sendRawRequest(t, externalAddr, "GET", target); got != 200 {
				t.Errorf("from an external address the public %s returned %d, want 200", target, got)
			}
		}
		for target, want := range map[string]int{
			"/function/closed/x": 200, "/function/open/admin": 200, "/async-function/closed/x": 202,
			"/publish-event/inside/x": 204, "/explain/open": 200, "/cluster": 200,
		} {
			if got, _, err := doWhenAvailable(c, 0, "GET", target, nil); got != want {
				t.Errorf("from an internal address %s returned %d (%v), want %d", target, got, err, want)
			}
		}
	})
}

func TestTrustedProxyForwardsCallerAddress(t *testing.T) {
	externalIP := cluster.ExternalAddress(t)
	if externalIP == "" {
		t.Skip("this machine has no non-loopback address to act as an external caller")
	}
	parallelAfterSharedCluster(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: rec.FunctionsYAML(slices.Concat(accessFunctions, apiKeyFunctions)...),
		Env: []string{
			"EDGE_TRUSTED_PROXIES=" + externalIP + "/32,127.0.0.1/32", "EDGE_API_KEYS_FILE=" + writeKeysFile(t),
			cluster.TrustLoopback + ",10.9.0.0/16",
		},
	})
	t.Run("API keys", func(t *testing.T) { testAPIKeys(t, c.With(t), rec, externalIP) })
	harness.WaitForReadyReplicas(c, "closed", 1)
	port := c.Ports()["edge-0"]["public"]
	proxyAddr := fmt.Sprintf("%s:%d", externalIP, port)
	for _, tc := range []struct {
		forwardedFor string
		want         int
	}{
		{"10.9.0.2", 200},                // an internal caller behind the proxy
		{"203.0.113.9", 404},             // an external caller behind the proxy
		{"127.0.0.2", 404},               // the loopback of the proxy's machine
		{"10.9.0.2, 203.0.113.9", 404},   // an external caller that forges an internal address
		{"203.0.113.9, 10.9.0.2", 200},   // the last address that is not a proxy decides
		{"garbage", 404},                 // not an address
		{"10.9.0.2, " + externalIP, 200}, // through two proxies
		{"10.9.0.22 , not an address", 404},
	} {
		if got := sendRawRequest(t, proxyAddr, "GET", "/function/closed/x",
			"X-Forwarded-For: "+tc.forwardedFor); got != tc.want {
			t.Errorf("X-Forwarded-For %q through the proxy: %d, want %d", tc.forwardedFor, got, tc.want)
		}
	}
	if got := sendRawRequest(t, fmt.Sprintf("127.0.0.1:%d", port), "GET", "/function/closed/x",
		"X-Forwarded-For: 203.0.113.9"); got != 404 {
		t.Errorf("an external caller through a trusted proxy on loopback: %d, want 404", got)
	}
}

func TestInvalidAnnotationAffectsOnlyItsFunction(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "good"},
		{Name: "broken", Annotations: map[string]string{"ReplicasMin": "many", "Configuration": "{nonsense"}},
	}, func(c *cluster.Cluster, _ harness.Records) {
		status, body, err := c.Get(0, "/function/good/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Fatal(err)
		}
		c.Eventually(10*time.Second, "/explain reports the invalid annotations", func() error {
			status, body, err := c.Get(0, "/explain/broken")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				return err
			}
			for _, want := range []string{"SlimFaas/ReplicasMin", "many", "SlimFaas/Configuration"} {
				if !strings.Contains(string(body), want) {
					return fmt.Errorf("explain does not mention %s: %s", want, body)
				}
			}
			return nil
		})
		if log := c.Log("scaler-0"); !strings.Contains(log, "SlimFaas/ReplicasMin") || !strings.Contains(log, "broken") {
			t.Errorf("the scaler's log does not name the function and the key")
		}
		status, body, err = c.Get(0, "/function/broken/")
		if err != nil || status == 200 || status >= 600 {
			t.Errorf("calling the broken one: %d %s %v", status, body, err)
		}
	})
}

func TestInvalidRequestsReturnProblemsAndWakeNothing(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{{Name: "idle"}}, func(c *cluster.Cluster, _ harness.Records) {
		harness.ExpectProblem(t, c, "GET", "/function/unknown/x", nil, nil, 404)
		harness.ExpectProblem(t, c, "POST", "/async-function/unknown/x", nil, nil, 404)
		harness.ExpectProblem(t, c, "POST", "/wake-function/unknown", nil, nil, 404)
		harness.ExpectProblem(t, c, "GET", "/status-function/unknown", nil, nil, 404)
		harness.ExpectProblem(t, c, "GET", "/explain/unknown", nil, nil, 404)
		harness.ExpectProblem(t, c, "GET", "/async-calls/01890000-0000-7000-8000-000000000000", nil, nil, 404)
		harness.ExpectProblem(t, c, "GET", "/async-calls/not-an-id", nil, nil, 404)
		harness.ExpectProblem(t, c, "GET", "/no/such/route", nil, nil, 404)
		jsonHeader := http.Header{"Content-Type": {"application/json"}}
		harness.ExpectProblem(t, c, "PUT", "/scale/idle", jsonHeader, []byte(`{"Replicas":`), 400)
		harness.ExpectProblem(t, c, "PUT", "/scale/idle", jsonHeader, []byte(`{"Replicas":-1,"ForSeconds":10}`), 400)
		harness.ExpectProblem(t, c, "PUT", "/scale/idle", jsonHeader, []byte(`{"Replicas":1000000,"ForSeconds":10}`), 400)
		harness.ExpectProblem(t, c, "PUT", "/scale/idle", jsonHeader, []byte(`{"Replicas":1,"ForSeconds":0}`), 400)
		harness.ExpectProblem(t, c, "PUT", "/scale/idle", jsonHeader, []byte(`{"Replcas":1}`), 400)
		harness.ExpectProblem(t, c, "PUT", "/scale/unknown", jsonHeader, []byte(`{"Replicas":1,"ForSeconds":10}`), 404)
		harness.ExpectProblem(t, c, "POST", "/async-function/idle/x", nil, make([]byte, 1<<20+1), 413)
		if got := sendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), "GET", "/function/idle/",
			"X-Big: "+strings.Repeat("x", 40<<10)); got != 431 {
			t.Errorf("headers over the limit: %d, want 431", got)
		}
		var manyHeaders []string
		for i := range 150 {
			manyHeaders = append(manyHeaders, fmt.Sprintf("X-H%d: 1", i))
		}
		if got := sendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), "GET", "/function/idle/",
			manyHeaders...); got != 431 {
			t.Errorf("150 headers: %d, want 431", got)
		}
		for _, m := range []string{"TRACE", "CONNECT"} {
			if got := sendRawRequest(t, strings.TrimPrefix(c.URL(0), "http://"), m,
				"/function/idle/x"); got != 405 && got != 400 {
				t.Errorf("%s: %d, want 405", m, got)
			}
		}
		if n := c.Replicas("idle"); n != 0 {
			t.Errorf("bad input woke the function: %d replicas", n)
		}
		if a := harness.Enqueue(c, 0, "idle", "0-0", ""); a.Outcome != history.OK {
			t.Errorf("a good call after all that: %+v", a)
		}
	})
}
