package transparency

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// maxBodyBytes is the request body limit for functions without a MaxBodySize annotation.
const maxBodyBytes = 30 << 20

// functionAnnotations maps the name of each deployed function to its annotations, without the "SlimFaas/"
// prefix. The function "based" is an application with a base path: it receives paths that still start with
// /function/based. The function "site" is the application of "app" under a host name.
var functionAnnotations = map[string]map[string]string{
	"app":      {"SubscribeEvents": "Public:odd"},
	"site":     {"Host": "app.example.com"},
	"preserve": {"PreserveHost": "true"},
	"based":    {"KeepPrefix": "true", "PathsStartWithVisibility": "Private:/admin", "SubscribeEvents": "Public:based"},
	"fixed":    {"FixPaths": "true"},
	"keyed":    {"RequireKey": "true"},
	"hooks": {
		"Host": "hooks.example.com,*.hooks.example.com", "AsyncPaths": "/hooks,/keel=200",
		"AsyncExcept": "?validationToken,header:aeg-event-type=SubscriptionValidation",
	},
	"small": {"MaxBodySize": "1Ki"},
	"large": {"MaxBodySize": "64Mi"},
}

const testAPIKey = "key-of-a-friend-0123456789"

// A clientStack is a running SlimFaas with one webApp per function.
type clientStack struct {
	cluster         *cluster.Cluster
	apps            map[string]*webApp
	edgeAddress     string // host:port of the edge
	externalAddress string // the edge on a non-loopback address; empty if the machine has none
}

func startClientStack(t *testing.T) *clientStack {
	t.Helper()
	st := &clientStack{apps: map[string]*webApp{}}
	var manifest strings.Builder
	for _, name := range slices.Sorted(maps.Keys(functionAnnotations)) {
		if name == "site" {
			st.apps[name] = st.apps["app"]
		} else {
			st.apps[name] = startWebApp(t, name)
		}
		fmt.Fprintf(&manifest, "  %s:\n    debugUrl: http://%s\n    health: {path: /health}\n    annotations:\n"+
			"      SlimFaas/Function: \"true\"\n", name, st.apps[name].address)
		for key, value := range functionAnnotations[name] {
			fmt.Fprintf(&manifest, "      SlimFaas/%s: %q\n", key, value)
		}
	}
	keysFile := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keysFile, []byte("friend "+testAPIKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	st.cluster = cluster.Start(t, cluster.Options{
		Queues:    1,
		Programs:  basePrograms,
		Functions: manifest.String(),
		Env: []string{
			fmt.Sprint("EDGE_MAX_BODY_BYTES=", maxBodyBytes), "EDGE_API_KEYS_FILE=" + keysFile,
			"EDGE_TRUSTED_PROXIES=" + trustedProxy,
		},
	})
	st.edgeAddress = strings.TrimPrefix(st.cluster.URL(0), "http://")
	if address := cluster.ExternalAddress(t); address != "" {
		_, port, _ := net.SplitHostPort(st.edgeAddress)
		st.externalAddress = net.JoinHostPort(address, port)
	}
	return st
}

// TestClients sends unusual but valid requests, and runs third-party clients, both directly and through SlimFaas. The
// raw requests are quick, and run in sequence. The clients run a few at a time, because some are large programs that
// would starve the stack on a small machine.
func TestClients(t *testing.T) {
	st := startClientStack(t)
	for group, requests := range map[string][]requestCase{
		"upgrades": upgradeCases, "versions": protocolCases, "methods": methodCases, "limits": limitCases,
		"names": hostAndPathCases, "origins": corsCases, "hooks": webhookCases,
	} {
		for _, tc := range requests {
			t.Run(group+"/"+tc.name, func(t *testing.T) { tc.run(t, st) })
		}
	}
	t.Run("sync calls, async calls and events get the same headers", func(t *testing.T) {
		testCallTypesGetSameHeaders(t, st)
	})
	clientTests := map[string]func(*testing.T, *clientStack){
		"browser": testBrowser, "early responses": testEarlyResponses, "async request paths": testAsyncRequestPaths,
		"an idle connection": testIdleConnectionStaysOpen,
	}
	for name, toolTest := range toolTests {
		clientTests[name] = func(t *testing.T, st *clientStack) { runTool(t, st, toolTest) }
	}
	for _, p := range clientPrograms {
		clientTests[p.name] = func(t *testing.T, st *clientStack) { testLibrary(t, st, p.command, p.env, p.skipReason) }
	}
	semaphore := make(chan struct{}, 3)
	t.Run("client", func(t *testing.T) { // makes the parallel subtests finish before the cluster stops
		for name, run := range clientTests {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				semaphore <- struct{}{}
				defer func() { <-semaphore }()
				run(t, st)
			})
		}
	})
}

// testAsyncRequestPaths checks the path under which async calls and events reach a function. An application
// with a base path gets the same prefix as for sync calls, and a webhook keeps its original path.
func testAsyncRequestPaths(t *testing.T, st *clientStack) {
	for _, tc := range []struct {
		host, path            string
		status                int
		function              string
		wantLoggedRequestLine string
	}{
		{"", "/async-function/app/later?x", 202, "app", "> POST /later?x"},
		{"", "/async-function/based/later?x", 202, "based", "> POST /function/based/later?x"},
		{"", "/publish-event/based/event", 204, "based", "> POST /function/based/event"},
		{"hooks.example.com", "/hooks/later?x", 202, "hooks", "> POST /hooks/later?x"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, st.cluster.URL(0)+tc.path,
			strings.NewReader("hello"))
		if err != nil {
			t.Fatal(err)
		}
		req.Host = tc.host
		resp, err := cluster.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != tc.status {
			t.Errorf("%s%s: %d, want %d", tc.host, tc.path, resp.StatusCode, tc.status)
			continue
		}
		if err := cluster.Await(t.Context(), 20*time.Second, func() error {
			if !st.apps[tc.function].hasReceived(tc.wantLoggedRequestLine, "> body of 5, <nil>") {
				return errors.New("request not received")
			}
			return nil
		}); err != nil {
			t.Errorf("%s%s: waiting for %s to receive %q: %v", tc.host, tc.path, tc.function, tc.wantLoggedRequestLine, err)
		}
	}
}

// clientPause simulates a slow or idle client. Do not use it to wait for the system under test.
func clientPause(d time.Duration) { <-time.After(d) }
