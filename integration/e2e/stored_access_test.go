package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Access to stored calls, messages and hosts follows the current functions, also if these change while SlimFaas is
// down.
func TestStoredAccessAcrossRestart(t *testing.T) {
	parallelAfterSharedCluster(t)
	records := harness.NewRecords(t)
	var c *cluster.Cluster
	state := t.TempDir()
	start := func(shopHost, shopRules string, others ...harness.Function) {
		c = cluster.Start(t, cluster.Options{
			Queues: 1,
			State:  state,
			Functions: records.FunctionsYAML(append(others,
				harness.Function{
					Name: "shop",
					Annotations: map[string]string{
						"Host": shopHost, "PathsStartWithVisibility": shopRules, "SubscribeStream": "Public:orders",
						"AsyncPaths": "/new,/reports",
					},
				},
				harness.Function{
					Name: "hooks",
					Annotations: map[string]string{
						"DefaultVisibility": "Private", "PathsStartWithVisibility": "Public:/webhooks",
						"SubscribeStream": "Public:orders",
					},
				})...),
		})
	}
	on := func(host string) harness.HostClient { return harness.HostClient{T: t, Cluster: c, Host: host} }
	const internal, external = "localhost", "faas.example"
	finishCall := func(host, path string) string {
		call := "/async-calls/" + on(host).Expect(202, "POST "+path, "SlimFaas-Keep-Result: 1h")
		on(internal).Await(200, "GET "+call, "Succeeded")
		return call
	}

	start("old.example", "Private:/admin", harness.Function{
		Name: "wiki",
		Annotations: map[string]string{
			"Host": "wiki.example,*.pages.example,docs.example/v1,next.example",
		},
	})
	on(internal).Await(200, "GET /data/streams/orders/functions/shop", `"Active":true`)
	on(internal).Await(200, "GET /data/streams/orders/functions/hooks", `"Active":true`)
	on(external).Expect(202, "POST /publish-stream/orders/admin?outside")
	on(external).Expect(202, "POST /publish-stream/orders/reports?outside")
	on(internal).Expect(202, "POST /publish-stream/orders/admin?inside")
	statusByCall := map[string]int{
		finishCall(external, "/async-function/hooks/webhooks"): 200,
		finishCall("old.example", "/new"):                      200,
		finishCall(internal, "/async-function/hooks/other"):    404,
		finishCall(internal, "/async-function/shop/admin"):     404,
		finishCall("old.example", "/reports"):                  404, // becomes private below
	}
	privateID := on(internal).Expect(202, "POST /async-function/shop/admin", "SlimFaas-Delay: 1h")
	publicID := on(external).Expect(202, "POST /async-function/hooks/webhooks", "SlimFaas-Delay: 1h")
	on(internal).Await(200, "GET /dead-letters/shop", "makes its path private")
	on(internal).Await(200, "GET /data/streams/orders/functions/hooks", `"Lag":0`)
	on(internal).Await(200, "GET /data/streams/orders/functions/shop", `"RunnableCount":0`)
	on(internal).Await(409, "DELETE /hosts/wiki.example", "")
	c.Stop(syscall.SIGTERM)

	start("next.example", "Private:/admin,Private:/reports")
	for _, host := range []string{"wiki.example", "WIKI.example.:80", "a.b.pages.example", "docs.example"} {
		on(host).Expect(404, "GET /function/shop/")
	}
	on("next.example").Expect(200, "GET /x")
	on("old.example").Await(200, "GET /status-functions", "hooks")
	on(internal).Await(200, "GET /hosts", `{"Host":"wiki.example","Function":"wiki","State":"Vanished"}`)
	on(internal).Expect(200, "DELETE /hosts/%2A.pages.example")
	on("a.b.pages.example").Await(200, "GET /status-functions", "hooks")
	on("wiki.example").Expect(404, "GET /status-functions")

	for call, status := range statusByCall {
		on(external).Expect(status, "GET "+call)
		on(external).Expect(status, "GET "+call+"/result")
		on(internal).Expect(200, "GET "+call+"/result")
	}
	on(external).Expect(404, "DELETE /async-calls/"+privateID)
	on(external).Expect(204, "DELETE /async-calls/"+publicID)

	for _, request := range []string{"/dead-letters/shop/redrive", "/data/streams/orders/functions/shop/replay?from=1h"} {
		on(internal).Expect(200, "POST "+request)
		on(internal).Await(200, "GET /data/streams/orders/functions/shop", `"RunnableCount":0`)
	}
	deliveries := map[string]int{}
	for _, r := range records.Requests(t, "shop") {
		if strings.HasSuffix(r.URI, "side") {
			deliveries[r.URI]++
		}
	}
	if len(deliveries) != 2 || deliveries["/admin?inside"] != 2 || deliveries["/reports?outside"] != 1 {
		t.Errorf("shop received %v", deliveries)
	}
}
