package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A row is a group of requests that get the same decisions.
type row struct {
	title string
	// requests are separated by commas. Each is a method and a target, or only a target, which stands for all the
	// methods of its route.
	requests  string
	entrances []entrance // the default is the public and the internal port
	headers   []string
	proxies   access.NamedProxies
	shows     string // if set, a permitted request counts as "yes" only if its response contains this text
}

func calls(path string) string { return "/function/" + path + ", POST /async-function/" + path }

func callback(name, id string) string {
	return "/async-function-callback/" + name + "/" + id + "/success"
}

func ownEntrances(name string) []entrance {
	return []entrance{{"host", name}, {"port", name}, {"service", name}}
}

var (
	foreignOrigin = []string{"Origin: https://page.example"}
	webSocket     = []string{"Connection: Upgrade", "Upgrade: websocket"}
)

var rows = []row{
	{title: "Call a public path", requests: "/function/api/x, /function/inner/hook"},
	{title: "Call a public path asynchronously", requests: "/async-function/api/x, POST /async-function/inner/hook"},
	{title: "Call a function that has a host name or a Service at another address",
		requests: "/function/shop/x, /function/vault/hook, /function/wiki/docs, /function/backend/x"},
	{title: "... asynchronously", requests: "/async-function/shop/x, POST /async-function/backend/x"},
	{title: "Call a private path or function",
		requests: "/function/api/admin, /function/shop/admin, /function/vault/x, /function/vault/admin"},
	{title: "Call them asynchronously", requests: "POST /async-function/shop/admin, POST /async-function/vault/x"},
	{title: "Call a function that requires a key", requests: "/function/keyed/x"},
	{title: "Call a function that requires another key", requests: "/function/partner/x"},
	{title: "Call a function with a mistyped DefaultVisibility", requests: "/function/typo/x"},
	{title: "Call a private function with a forwarding header while a proxy is trusted by name",
		requests: "GET /function/vault/x", headers: []string{"X-Forwarded-Proto: https"}, proxies: resolvedTo{}},
	{title: "... or an operator route",
		requests: "GET /cluster", headers: []string{"X-Forwarded-Proto: https"}, proxies: resolvedTo{}},
	{title: "Call an unknown function or route", requests: calls("nothing/x") + ", GET /nothing"},
	{title: "Delay a call for a day", requests: "POST /async-function/api/x", headers: []string{"SlimFaas-Delay: 24h"}},

	{title: "Own entrances: a page on localhost may read the response", requests: "GET /x", entrances: ownEntrances("shop"),
		headers: []string{"Origin: http://localhost:5173"}, shows: "Access-Control-Allow-Origin"},
	{title: "Own entrances: a public path", requests: "GET /x", entrances: ownEntrances("shop")},
	{title: "Own entrances: a private path", requests: "GET /admin", entrances: ownEntrances("shop")},
	{title: "Own entrances: a private function", requests: "GET /x", entrances: ownEntrances("vault")},
	{title: "Own entrances: its explicitly private path", requests: "GET /admin", entrances: ownEntrances("vault")},
	{title: "Own entrances: a function that requires a key", requests: "GET /x", entrances: ownEntrances("keyed")},
	{title: "Own entrances: a private function as NAME.NAMESPACE", requests: "GET /x",
		entrances: ownEntrances("vault")[1:], headers: []string{"Host: vault.home"}},
	{title: "Own entrances: another origin may read the response", requests: "GET /x", entrances: ownEntrances("shop"),
		headers: foreignOrigin, shows: "Access-Control-Allow-Origin"},
	{title: "Use the edge's routes under the host of a vanished function", requests: "GET /function/shop/x",
		entrances: []entrance{{"host", "vanished"}}},
	{title: "Connect to a TCP port", requests: "GET /", entrances: []entrance{{"tcp", "shop"}}},
	{title: "Connect to a TCP port that allows every address", requests: "GET /", entrances: []entrance{{"tcp", "vault"}}},

	{title: "Read or cancel an async call to a public path", requests: "/async-calls/" + callID("shop/x")},
	{title: "... to a private path", requests: "/async-calls/" + callID("shop/admin")},
	{title: "... to a private function", requests: "/async-calls/" + callID("vault/x")},
	{title: "... to its public path", requests: "/async-calls/" + callID("vault/hook")},
	{title: "... to a function that requires a key", requests: "/async-calls/" + callID("keyed/x")},
	{title: "... to a function that is gone", requests: "/async-calls/" + callID("nothing/x")},
	{title: "... that delivers a stream message", requests: "/async-calls/" + deliveryID},
	{title: "Read the result of a call to a public path", requests: "/async-calls/" + callID("shop/x") + "/result"},
	{title: "... to a private path", requests: "/async-calls/" + callID("shop/admin") + "/result"},
	{title: "... to a private function", requests: "/async-calls/" + callID("vault/x") + "/result"},
	{title: "Report a result for any function or stream, with the call's ID",
		requests: callback("shop", callID("shop/x")) + ", " + callback("vault", callID("vault/x")) + ", " +
			callback("keyed", callID("keyed/x")) + ", " + callback("nothing", anyID) + ", " + callback("shop", deliveryID)},

	{title: "Reach a public subscription with an event", requests: "/publish-event/shop/x, POST /publish-event/vault/x"},
	{title: "... at an explicitly private path",
		requests: "DELETE /publish-event/shop/admin, POST /publish-event/vault/admin"},
	{title: "Reach a private subscription with an event", requests: "POST /publish-event/private/x"},
	{title: "Publish to a public stream", requests: "/publish-stream/public/x, POST /data/streams/public"},
	{title: "... at a subscriber's private path", requests: "/publish-stream/public/admin"},
	{title: "Publish to a private stream", requests: "/publish-stream/private/x, POST /data/streams/private"},
	{title: "Read public streams", requests: "/data/streams, GET /data/streams/public, HEAD /data/streams/public"},
	{title: "Read a private stream", requests: "GET /data/streams/private"},
	{title: "Change a public stream", requests: "DELETE /data/streams/public, POST /data/streams/public/functions/shop"},

	{title: "Use data", requests: "/data/sets, /data/sets/a, /data/sets/a/incr, /data/hashsets, /data/hashsets/a, " +
		"/data/files, /data/files/a"},
	{title: "Use the data of the namespace away", requests: "GET /data/sets/a?namespace=away"},

	{title: "Start or schedule a job, or delete a schedule",
		requests: "POST /job/report, POST /job-schedules/report, /job-schedules/report/" + anyID},
	{title: "List a job's runs and schedules, or read or cancel a run",
		requests: "GET /job/report, GET /job-schedules/report, /job/report/" + anyID + ", /job/report/" + anyID + "/cancel"},
	{title: "List jobs", requests: "/jobs/status, /status-jobs"},
	{title: "See a run's output", requests: "GET /job/report/" + anyID, shows: "printed"},

	{title: "Connect as a worker", requests: "/ws", headers: webSocket,
		entrances: []entrance{{kind: "workers"}, {kind: "public"}, {kind: "internal"}}},
	{title: "Use other routes on the workers' listener", requests: "GET /function/shop/x, GET /cluster",
		entrances: []entrance{{kind: "workers"}}},

	{title: "Wake a function", requests: "/wake-function/shop, /wake-function/vault, /wake-function/partner"},
	{title: "Wake all functions", requests: "/wake-functions"},
	{title: "Read the status", requests: "/, /status-functions, /status-function/vault, /health, /ready"},
	{title: "Read the metrics", requests: "/metrics"},
	{title: "See a private function's replica count", requests: "GET /status-function/vault", shows: `Requested":2`},
	{title: "See a function's settings", requests: "/status-functions-stream", shows: `"Name":"shop","Trust"`},
	{title: "See the version", requests: "GET /", shows: `"Version"`},
	{title: "See why a public function has its replicas", requests: "GET /", shows: "reason of shop"},
	{title: "See why a private function has its replicas", requests: "GET /", shows: "reason of vault"},
	{title: "See health issues", requests: "GET /?troubles", shows: `"Now"`},
	{title: "Load the dashboard's files", requests: "/front/index.html"},
	{title: "Use a route that is not implemented", requests: "/status-data-stream"},
	{title: "Use the operator routes", requests: "/async-calls, /async-calls/a/details, /explain/shop, /explain/job/a, " +
		"/logs/shop, /job/a/b/logs, /scale/shop, /restart/shop, /pause/shop, /keep-awake, /cluster, /dead-letters, " +
		"/async-calls/retry, " +
		"/dead-letters/shop, /activity/shop, /workers, /workers/a, /history, /savings, /debug/a, /live, /data, " +
		"/hosts, /hosts/a, /names/a, /namespaces, /namespaces/a"},
}

const legend = `
The first line of a row has the default settings. The other lines show only what differs: another entrance from the
first line, "keys" and "open" from the same entrance by default, and "open keys" from "keys".
  keys   EDGE_API_KEYS_FILE is set
  open   data, streams and workers are public, and the operator routes are on the public port

A number is the status of a refusal. Anything but "no" and "dead" (a dead letter) is a permission:
  int, key, ext   as an internal caller, a key's holder or an external caller; for jobs, the queue decides by that
  home, away      in that namespace; with "!", the caller lacks the key for the others
`

// TestDecisionTable sends every row through the edge's request pipeline. To change a decision on purpose, run it with
// UPDATE=1, and review the difference.
func TestDecisionTable(t *testing.T) {
	t.Parallel()
	var table strings.Builder
	table.WriteString("Who may do what, as TestDecisionTable observes it. The functions are in the namespace home.\n")
	var names []string
	for _, c := range callers {
		fmt.Fprintf(&table, "  %-6s %s\n", c.name, c.description)
		names = append(names, c.name)
	}
	table.WriteString(legend)
	edges := []*edge{startEdge(t, ""), startEdge(t, "keys"), startEdge(t, "open"), startEdge(t, "open keys")}
	for _, r := range rows {
		fmt.Fprintf(&table, "\n%s\n", r.title)
		writeLine(&table, "", names, nil)
		r.writeDecisions(&table, edges)
	}
	testkit.CompareOutput(t, "testdata/decisions.txt", table.String())
}

func TestEveryRouteHasRows(t *testing.T) {
	t.Parallel()
	covered := map[route.Family][]string{}
	for _, r := range rows {
		for method, target := range r.allRequests {
			family := route.Parse(target).Family
			covered[family] = append(covered[family], method)
		}
	}
	for family := range route.Home + 1 {
		for _, method := range methodsOf(family) {
			if !slices.Contains(covered[family], method) {
				t.Errorf("%s %s is missing from the decision table; add it to rows", method, family.PathTemplate())
			}
		}
	}
}

// methodsOf returns the methods of a family, or two of them if it takes all the common ones.
func methodsOf(family route.Family) []string {
	if family.AllowsMethod("PATCH") {
		return []string{"GET", "POST"}
	}
	return family.Methods()
}

func (r row) allRequests(yield func(method, target string) bool) {
	for request := range strings.SplitSeq(r.requests, ", ") {
		words := strings.Fields(request)
		target := words[len(words)-1]
		methods := words[:len(words)-1]
		if len(methods) == 0 {
			methods = methodsOf(route.Parse(target).Family)
		}
		for _, method := range methods {
			if !yield(method, target) {
				return
			}
		}
	}
}

func (r row) writeDecisions(table *strings.Builder, edges []*edge) {
	entrances := r.entrances
	if entrances == nil {
		entrances = []entrance{{kind: "public"}, {kind: "internal"}}
	}
	var firstLine []string
	for _, via := range entrances {
		lines := map[string][]string{}
		for _, e := range edges {
			e.API.AccessRules.NamedProxies = r.proxies
			for _, c := range callers {
				lines[e.settings] = append(lines[e.settings], r.decision(e, via, c))
			}
		}
		writeLine(table, via.kind, lines[""], firstLine)
		writeLine(table, via.kind+" keys", lines["keys"], lines[""])
		writeLine(table, via.kind+" open", lines["open"], lines[""])
		writeLine(table, via.kind+" open keys", lines["open keys"], lines["keys"])
		if firstLine == nil {
			firstLine = lines[""]
		}
	}
}

// decision returns the outcome of the row's requests, or all outcomes if they disagree.
func (r row) decision(e *edge, via entrance, c caller) string {
	var outcomes []string
	for method, target := range r.allRequests {
		outcomes = append(outcomes, e.outcome(r, via, c, method, target))
	}
	return strings.Join(slices.Compact(outcomes), "|")
}

// writeLine writes the cells that differ from base, if there are any.
func writeLine(table *strings.Builder, label string, cells, base []string) {
	if slices.Equal(cells, base) {
		return
	}
	fmt.Fprintf(table, "  %-18s", label)
	for i, cell := range cells {
		if base != nil && cell == base[i] {
			cell = "."
		}
		fmt.Fprintf(table, " %6s", cell)
	}
	table.WriteByte('\n')
}
