package e2e

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Spellings of the three parts of a path: the route, the function name and the remainder. The first of each
// list is the normal one.
var (
	routeSpellings = []string{
		"/function", "/FUNCTION", "//function", "/./function", "/../function", "/function/../function", "/%66unction",
		"/function%2f", "/function;a=b", "/function%00",
		"\\function", "/x/../function", "http://doors/function", "http://vault/../function", "/async-function",
		"/Async-Function", "/async-function-callback", "/explain", "/scale", "/cluster/..", "/dead-letters",
	}
	nameSpellings = []string{
		"doors", "d%6f%6frs", "doors%2e", "doors.", "DOORS", "doors%00", "doors%0d%0aX-A:%20b", "doors;vault",
		"doors,vault", "doors%2f..%2fvault", "doors%2fvault", "doors\\..\\vault", "doors%5c..%5cvault",
		".", "..", "%2e%2e", "%252e%252e", "./doors", "../doors", "", "%20doors", "doors%20", "d\xc3\xb6ors", "doors%c0%af",
		"doors%zz", "doors%", strings.Repeat("d", 64), "vault", "%76ault", "Vault", "vault.default", "doors.vault",
		"vault%2fopen",
	}
	suffixSpellings = []string{
		"/a", "", "/", "//a", "///", "/./a", "/../a", "/..", "/../vault/a", "/../../function/vault/a",
		"/%2e%2e/%2e%2e/function/vault", "/..%2f..%2fvault", "/..%5c..%5cvault", "/\\..\\vault", "/..;/vault", "/a;b=c",
		"/a%00", "/a%2500",
		"/%c0%ae%c0%ae/", "/a%zz", "/a%", "/a#b", "/a%23b", "/a%3fb", "/a%20b", "/ a",
		"/\x00", "/\x7f", "/\xff", "/ä", "/a+b", "/%61dmin", "/ADMIN", "/metrics", "/ready",
		"/" + strings.Repeat("x", 5000), "/" + strings.Repeat("../", 100) + "vault",
	}
)

// However an external caller spells a path, the request either reaches the function that it names, with the rest of the
// path unchanged, or is rejected and reaches no function.
func TestUnusualPathsReachOnlyTheNamedFunction(t *testing.T) {
	runOnSharedCluster(t, []harness.Function{
		{Name: "doors", Annotations: map[string]string{"ReplicasMin": "1", "PathsStartWithVisibility": "Private:/admin"}},
		{Name: "vault", Annotations: map[string]string{"ReplicasMin": "1", "DefaultVisibility": "Private"}},
	}, func(c *cluster.Cluster, rec harness.Records) {
		externalIP := cluster.ExternalAddress(t)
		if externalIP == "" {
			t.Skip("this machine has no non-loopback address to act as an external caller")
		}
		harness.WaitForReadyReplicas(c, "doors", 1)
		harness.WaitForReadyReplicas(c, "vault", 1)
		address := fmt.Sprintf("%s:%d", externalIP, c.Ports()["edge-0"]["public"])
		chaos := harness.NewChaos(t)
		type call struct {
			route, name, suffix string
			status              int
		}
		var calls []*call
		for i, route := range routeSpellings {
			for j, name := range nameSpellings {
				for k, suffix := range suffixSpellings {
					unusualParts := min(i, 1) + min(j, 1) + min(k, 1)
					if chaos.IsFullSize || unusualParts <= 1 || chaos.IntN(20) == 0 {
						calls = append(calls, &call{route: route, name: name, suffix: suffix})
					}
				}
			}
		}
		var senders sync.WaitGroup
		work := make(chan int)
		for range 8 {
			senders.Go(func() {
				for i := range work {
					sentCall := calls[i]
					sentCall.status = sendRawRequest(t, address, "GET",
						sentCall.route+"/"+sentCall.name+sentCall.suffix+"?call="+strconv.Itoa(i))
				}
			})
		}
		for i := range calls {
			work <- i
		}
		close(work)
		senders.Wait()

		receivedURIsByCall := map[int][]string{}
		for _, r := range rec.Requests(t, "doors") {
			if _, id, ok := strings.Cut(r.URI, "?call="); ok {
				i, err := strconv.Atoi(id)
				if err != nil {
					t.Errorf("the function saw %q", r.URI)
				}
				receivedURIsByCall[i] = append(receivedURIsByCall[i], strings.TrimSuffix(r.URI, "?call="+id))
			}
		}
		for _, r := range rec.Requests(t, "vault") {
			t.Errorf("a call from an external address reached the private function: %q", r.URI)
		}
		succeededCount := 0
		for i, sentCall := range calls {
			target, received := sentCall.route+"/"+sentCall.name+sentCall.suffix, receivedURIsByCall[i]
			isAsync := strings.Contains(strings.ToLower(sentCall.route), "async")
			switch {
			case sentCall.status >= 200 && sentCall.status < 300 && (isAsync || len(received) == 1):
				succeededCount++
			case (sentCall.status == 0 || sentCall.status >= 400 && sentCall.status < 500) && len(received) == 0:
			default:
				t.Errorf("%.200q returned %d, and the function saw it as %.200q", target, sentCall.status, received)
			}
			for _, uri := range received {
				suffix := sentCall.suffix
				if suffix == "" {
					suffix = "/"
				}
				suffix = strings.ToValidUTF8(suffix, "\ufffd") // the recorder writes JSON, which replaces invalid UTF-8
				if name, err := url.PathUnescape(sentCall.name); uri != suffix || err != nil || name != "doors" {
					t.Errorf("%.200q was seen by doors as %.200q", target, uri)
				}
			}
		}
		t.Logf("%d paths, %d reached the function", len(calls), succeededCount)
		if succeededCount < 20 {
			t.Error("too few requests succeeded for the test to be meaningful")
		}
		checkForgedHeadersAreReplaced(t, address, externalIP, rec)
	})
}

// checkForgedHeadersAreReplaced checks that the edge sets the headers that identify the caller, whatever the
// caller sent.
func checkForgedHeadersAreReplaced(t *testing.T, address, externalIP string, rec harness.Records) {
	t.Helper()
	forgedHeaderSets := [][]string{
		{"X-Forwarded-For: 127.0.0.1", "X-Forwarded-For: 10.0.0.1"}, {"x-forwarded-for: 127.0.0.1",
			"X-FORWARDED-HOST: vault"}, {"X-Forwarded-Proto: https", "X-Forwarded-Prefix: /vault"},
		{"Forwarded: for=127.0.0.1;host=vault"},
		{"Connection: X-Forwarded-For, X-Forwarded-Host, X-Forwarded-Proto, X-Forwarded-Prefix, Host, Content-Length"},
		{"SlimFaas-Element-Id: x", "SLIMFAAS-LAST-TRY: true", "SlimFaas-Try-Number: 3", "SlimFaas-Accepted-At: 1"},
		{"SlimFaas-Scheduled-At: 1", "SlimFaas_Scheduled_At: 1"},
		{"X-SlimFaas-Job: x", "x-slimfaas-anything: y"}, {"Connection: SlimFaas-Element-Id", "SlimFaas-Element-Id: x"},
	}
	for i, headers := range forgedHeaderSets {
		uniquePath := fmt.Sprintf("/forged/%d", i)
		if got := sendRawRequest(t, address, "GET", "/function/doors"+uniquePath, headers...); got != 200 {
			t.Errorf("with %q: %d, want 200", headers, got)
			continue
		}
		for _, r := range rec.Requests(t, "doors") {
			if r.URI != uniquePath {
				continue
			}
			want := map[string]string{
				"X-Forwarded-For": externalIP, "X-Forwarded-Host": "x", "X-Forwarded-Proto": "http",
				"X-Forwarded-Prefix": "/function/doors",
				"Forwarded":          "", "Slimfaas-Element-Id": "", "Slimfaas-Last-Try": "", "Slimfaas-Try-Number": "",
				"Slimfaas-Accepted-At": "", "X-Slimfaas-Job": "", "X-Slimfaas-Anything": "",
			}
			for name, value := range want {
				if got := strings.Join(r.Header.Values(name), " and "); got != value {
					t.Errorf("with %q the function received %s: %q, want %q", headers, name, got, value)
				}
			}
		}
	}
	for _, host := range []string{"127.0.0.2", "127.0.0.1:1", "vault", "doors.svc", "[::1]", "evil.example"} {
		// Send a single Host header that names a foreign host.
		if got := harness.SendRawRequest(t, address,
			"GET /function/doors/host HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n"); got != 200 {
			t.Errorf("Host %s: %d, want 200: the Host header must not affect routing", host, got)
		}
		if got := harness.SendRawRequest(t, address,
			"GET http://"+host+"/function/vault/host HTTP/1.1\r\nHost: "+host+"\r\nConnection: close\r\n\r\n"); got != 404 {
			t.Errorf("Host %s: the private function returned %d, want 404", host, got)
		}
	}
}
