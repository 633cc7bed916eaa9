package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// storedCallRequests are sent in this order. DEAD1 to DEAD3 and LATER1 to LATER3 stand for call ids.
var storedCallRequests = strings.Split(`GET /dead-letters/shop
GET /Dead-Letters/shop.integration/?limit=1&after=DEAD3
GET /dead-letters/long-gone
GET /dead-letters/a%2Fb
GET /dead-letters/..
GET /dead-letters/shop?after=LATER1
GET /dead-letters/shop?after=17
GET /dead-letters/shop?limit=0
GET /dead-letters/shop?limit=1001
GET /dead-letters/shop/redrive
GET /dead-letters/shop/../../history
POST /dead-letters/shop
PUT /dead-letters/shop
POST /dead-letters/shop/redrive?id=x
POST /dead-letters/shop//redrive
DELETE /dead-letters/shop/all
DELETE /dead-letters/shop?id=
DELETE /dead-letters/shop?a=%zz
GET /async-calls
GET /async-calls/?function=shop.integration&state=waiting&limit=1&after=LATER1
GET /async-calls?function=long-gone
GET /async-calls?state=Queued
GET /async-calls?state=Running
GET /async-calls?state=dead&function=shop&limit=1
GET /async-calls?state=Dead
GET /async-calls?state=Gone
GET /async-calls?limit=1001
GET /async-calls?after=17
GET /async-calls?after=01890000-0000-7000-8000-000000000000
GET /async-calls?a=%zz
DELETE /async-calls
DELETE /async-calls?state=Waiting
DELETE /async-calls?function=shop&state=Running
DELETE /async-calls?function=shop&state=Dead
DELETE /async-calls?function=shop&limit=0
DELETE /async-calls?function=shop&after=01890000-0000-7000-8000-000000000000
DELETE /async-calls?function=shop&state=Queued
DELETE /async-calls?function=shop&state=Waiting&limit=1&after=LATER1
DELETE /async-calls?function=shop.integration
DELETE /dead-letters/long-gone
DELETE /dead-letters/shop?id=DEAD1
POST /dead-letters/shop/redrive?id=DEAD1
POST /dead-letters/shop/redrive/`, "\n")

// This test compares the responses of the dead-letter and call-list routes, for each type of caller, with a
// golden file. The operator comes last, so the file also shows that the other callers changed nothing.
func TestStoredCallRoutesMatchGoldenFile(t *testing.T) {
	parallelAfterSharedCluster(t)
	keysFile := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keysFile, []byte("partner the-key-of-a-partner\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name:        "shop",
			Annotations: map[string]string{"ReplicasMin": "1"},
		}),
		Env: []string{"EDGE_API_KEYS_FILE=" + keysFile, "EDGE_TRUSTED_PROXIES=127.0.0.1/32"},

		LoopbackIsExternal: true,
	})
	placeholdersToIDs, idsToPlaceholders := storeCalls(t, c)
	volatileValuePattern := regexp.MustCompile(`"\d{4}-\d\d-\d\dT[\d:.]{12}Z"|"Size":\d+`)
	send := func(listener, request string, header http.Header) string {
		method, target, _ := strings.Cut(placeholdersToIDs.Replace(request), " ")
		r, err := http.NewRequest(method, fmt.Sprint("http://127.0.0.1:", c.Ports()["edge-0"][listener], target), nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header = header
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		h := resp.Header
		text := fmt.Sprint(resp.StatusCode, h["Content-Type"], h["Allow"], h["Access-Control-Allow-Origin"], " ",
			string(body))
		return volatileValuePattern.ReplaceAllString(idsToPlaceholders.Replace(strings.TrimSpace(text)), "…")
	}
	var got strings.Builder
	for _, caller := range []struct {
		name, listener string
		header         http.Header
	}{
		{"a stranger", "public", http.Header{"X-Forwarded-For": {"192.0.2.1"}}},
		{"a stranger", "internal", http.Header{"X-Forwarded-For": {"192.0.2.1"}}},
		{"the holder of a key", "internal", http.Header{
			"X-Forwarded-For": {"192.0.2.1"}, "Slimfaas-Api-Key": {"the-key-of-a-partner"},
		}},
		{"a function", "stack", http.Header{}},
		{"a page of another site", "internal", http.Header{
			"Origin": {"https://example.com"}, "Sec-Fetch-Site": {"cross-site"},
		}},
		{"an operator", "internal", http.Header{}},
	} {
		fmt.Fprintf(&got, "# %s on the %s listener; a request that is left out has the answer before\n",
			caller.name, caller.listener)
		previousResponse := ""
		for _, request := range storedCallRequests {
			if respBody := send(caller.listener, request, caller.header); respBody != previousResponse {
				fmt.Fprintf(&got, "%s\n\t%s\n", request, respBody)
				previousResponse = respBody
			}
		}
	}
	const golden = "testdata/stored-routes.txt"
	if want, err := os.ReadFile(golden); err != nil || string(want) != got.String() {
		t.Errorf("the responses are not those of %s (%v):\n%s", golden, err, &got)
	}
}

// storeCalls creates three dead letters and three delayed calls. It returns replacers from their placeholder
// names to their ids and back.
func storeCalls(t *testing.T, c *cluster.Cluster) (placeholdersToIDs, idsToPlaceholders *strings.Replacer) {
	var ids, names []string
	for _, name := range []string{"DEAD1", "DEAD2", "DEAD3", "LATER1", "LATER2", "LATER3"} {
		header, state := http.Header{}, `"State":"Dead"`
		if strings.HasPrefix(name, "LATER") {
			header = http.Header{"Slimfaas-Delay": {"1h"}}
			state = `"State":"Waiting"`
		}
		status, respHeader, body, err := c.Send(0, http.MethodPost, "/async-function/shop/x?status=400", header, nil)
		if err := harness.CheckStatus(status, 202, body, err); err != nil {
			t.Fatal(err)
		}
		id := respHeader.Get("SlimFaas-Element-Id")
		c.Eventually(20*time.Second, name+" has "+state, func() error {
			if _, body, err := c.Get(0, "/async-calls/"+id); !strings.Contains(string(body), state) {
				return fmt.Errorf("%s (%w)", body, err)
			}
			return nil
		})
		ids, names = append(ids, name, id), append(names, id, name)
	}
	return strings.NewReplacer(ids...), strings.NewReplacer(names...)
}
