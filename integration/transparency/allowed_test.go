package transparency

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// An allowance is a difference that the edge may make. It has either a pattern or a protection.
type allowance struct {
	difference, reason string // for the manual

	// pattern matches differences in the form `key: "direct" -> "through the edge"`.
	pattern string
	where   func(scenario) bool // nil means in every scenario

	// protection is the name by which a scenario says that it goes beyond a limit. Its outcomes must then match.
	protection, outcomes string
}

func overHTTP2(s scenario) bool { return s.engine == http2 }

// allowances are the only differences that may occur.
var allowances = []allowance{
	{
		difference: "Requests gain `X-Forwarded-For`, `X-Forwarded-Host`, `X-Forwarded-Proto` and `X-Forwarded-Prefix`.",
		reason:     "The function cannot otherwise know the caller and the address that it used.",
		pattern:    `^request field x-forwarded-(for|host|proto|prefix): "" ->`,
	},
	{
		difference: "Requests gain `SlimFaas-Hops`.",
		reason:     "It detects loops.",
		pattern:    `^request field slimfaas-hops: ("" -> "1"|"30" -> "31"|"31" -> "32")$`,
	},
	{
		difference: "Under `/function/NAME`, `Host` is the replica's address.",
		reason:     "SlimFaas for .NET does the same. `SlimFaas/PreserveHost` keeps the caller's.",
		pattern:    `^request field host: "localhost" -> "127\.0\.0\.1:\d+"$`,
		where:      func(s scenario) bool { return s.entrance == byPath },
	},
	{
		difference: "Header names may change their case, except for `x-amz-meta-*` in HTTP/1.1 responses.",
		reason:     "HTTP ignores the case of names, but S3 clients do not.",
		pattern:    `^spelling of `,
	},
	{
		difference: "`Connection` and `Keep-Alive` are not forwarded, and the edge may send its own `Connection`.",
		reason:     "They describe one connection, and the edge has two.",
		pattern:    `^(request|response) field (connection|keep-alive): (.* -> ""|"" -> "close")$`,
	},
	{
		difference: "An HTTP/2 caller gets no `Transfer-Encoding`, and a chunked response has no `Trailer` header.",
		reason:     "HTTP/2 has its own framing. The trailers themselves arrive.",
		pattern:    `^response field (transfer-encoding|trailer): .* -> ""$`,
		where:      overHTTP2,
	},
	{
		difference: "An HTTP/2 request loses `Expect: 100-continue`.",
		reason:     "The edge responds to it itself.",
		pattern:    `^request field expect: "100-continue" -> ""$`,
		where:      overHTTP2,
	},
	{
		difference: "A response gains `Server-Timing` if its request had to wait for a replica.",
		reason:     "It shows what the cold start took.",
		pattern:    `^response (field|trailer) server-timing: "" -> "wake;`,
	},
	{
		difference: "A response without `Date` gains one.",
		reason:     "RFC 9110 requires it of a proxy.",
		pattern:    `^response (field|trailer) date: "" ->`,
	},
	{
		difference: "A response without CORS headers gains `Access-Control-Allow-Origin` if the page's origin is allowed. By default, only pages on `localhost` are, and none on a function's ports or under `slimfaas up`.",
		reason:     "A front end under development can call its API. You can [name other origins](../guides/routing.md#allow-requests-from-other-origins-cors).",
		pattern:    `^response field access-control-allow-origin: "" -> "\*"$`,
	},
	{
		difference: "A request header over `EDGE_MAX_HEADER_BYTES`, or with more than 100 fields, gets 431.",
		reason:     "The edge holds each header in memory.",
		protection: "request header", outcomes: `431 complete`,
	},
	{
		difference: "A path and query over `EDGE_MAX_URI_BYTES` get 414.",
		reason:     "The edge holds each header in memory.",
		protection: "target", outcomes: `414 complete`,
	},
	{
		difference: "A request body over `SlimFaas/MaxBodySize` gets 413. A gRPC stream has no default limit once the function has responded.",
		reason:     "It protects functions that have no limit of their own.",
		protection: "request body", outcomes: `413 complete`,
	},
	{
		difference: "A response header over 64 KiB gives 502.",
		reason:     "The edge holds each header in memory.",
		protection: "response header", outcomes: `502 complete`,
	},
	{
		difference: "A chunked response is cut if its trailers exceed 8 KiB, or its chunk extensions 4 KiB each or 16 KiB in all.",
		reason:     "The edge holds them in memory.",
		protection: "response framing", outcomes: `(200 )?cut|502 complete`,
	},
	{
		difference: "An HTTP/1.1 request whose trailers exceed 4 KiB gets 400.",
		reason:     "Go's HTTP server holds them in its read buffer.",
		protection: "request trailer", outcomes: `400 complete`,
	},
	{
		difference: "An HTTP/1.1 request with blanks between a chunk's size and its extension, as in `1 ; x=y`, gets 400.",
		reason:     "Senders must not generate them, and Go's HTTP server rejects them. A second parser in front of it could disagree about where a request ends.",
		protection: "chunk blanks", outcomes: `400 complete`,
	},
	{
		difference: "A request that has passed an edge 32 times gets 508.",
		reason:     "A function that calls itself without end would use up all connections.",
		protection: "loop", outcomes: `508 complete`,
	},
	{
		difference: "A connection is closed if it is silent for its first 60 seconds, takes more than 5 seconds over a request header, or is idle for `EDGE_IDLE_TIMEOUT`.",
		reason:     "Unused connections would crowd out other callers.",
		protection: "unused connection", outcomes: `cut|400 complete`,
	},
	{
		difference: "An upload gets 408 if it stalls for `SlimFaas/CallerIdleTimeout`, or averages less than 512 bytes per second after that time. If the function has already completed a 2xx response, that is replaced or aborted. By default, gRPC calls are exempt.",
		reason:     "A slow caller would keep the function awake and occupy its workers.",
		protection: "slow upload", outcomes: `408 complete|DeadlineExceeded cut`,
	},
	{
		difference: "A response is cut if its caller accepts no data for `SlimFaas/CallerIdleTimeout`. By default, gRPC responses are exempt.",
		reason:     "A slow caller would keep the function awake and occupy its workers.",
		protection: "slow reader", outcomes: `200 cut`,
	},
	{
		difference: "A request gets 504 if the response header takes longer than `DefaultSync.HttpTimeout`. By default, gRPC calls are exempt.",
		reason:     "A function that hangs would collect callers without end.",
		protection: "response timeout", outcomes: `504 complete|DeadlineExceeded cut`,
	},
	{
		difference: "A request gets 503 if no replica is ready within `DefaultSync.HttpTimeout`, or within the time that it asks for with `Prefer: wait`.",
		reason:     "A function that does not start would collect callers without end. `SlimFaas/ForwardPrefer` leaves `Prefer` to the function.",
		protection: "cold start", outcomes: `503 complete|Unavailable cut`,
	},
	{
		difference: "A connection to a TCP port is closed if no replica is ready within `DefaultSync.HttpTimeout`.",
		reason:     "A function that does not start would collect callers without end.",
		protection: "cold start over TCP", outcomes: `cut`,
	},
	{
		difference: "A request with `Prefer: respond-async`, other than GET and HEAD, is queued and gets 202 if no replica is ready.",
		reason:     "The caller has asked for it. `SlimFaas/ForwardPrefer` leaves `Prefer` to the function.",
		protection: "respond-async", outcomes: `202 complete`,
	},
	{
		difference: "With `SlimFaas/WaitingPage`, a browser gets that page with status 503 if no replica is ready within 0.7 seconds.",
		reason:     "The browser would otherwise show nothing during a cold start.",
		protection: "waiting page", outcomes: `503 complete`,
	},
	{
		difference: "With `SlimFaas/WaitingPage`, a browser also gets that page with status 503 instead of " +
			"the function's own 404 or 5xx response, until a replica has been ready for 5 seconds.",
		reason:     "Many applications register their routes after they report healthy.",
		protection: "waiting page", outcomes: `503 complete`,
	},
	{
		difference: "A WebSocket or event stream is closed [before its replica stops](#standing-connections). For a restart, a pause or a switch in an exclusive group, five seconds of silence are enough. A switch also ends a gRPC stream or GET feed that has been silent for 30 seconds.",
		reason:     "It would never end by itself, and its client reconnects.",
		protection: "standing connection", outcomes: `101 cut|200 ended early`,
	},
	{
		difference: "An exchange is cut if it outlasts the drain of its replica (`SCALER_DRAIN_TIMEOUT`, `--timeout`, `--watch`) or of its edge (`EDGE_DRAIN`).",
		reason:     "One caller could otherwise delay a stop without end.",
		protection: "drain timeout", outcomes: `(101|200|Unavailable) cut|200 ended early`,
	},
	{
		difference: "An edge that shuts down does not wait for upgraded connections and event streams. It closes them when its requests have finished.",
		reason:     "They would never end by themselves, and their clients reconnect to another edge.",
		protection: "edge stop", outcomes: `101 cut`,
	},
	{
		difference: "On Linux, an exchange is cut if the caller's or the replica's host acknowledges nothing for 150 seconds.",
		reason:     "A host that has vanished would keep the function awake.",
		protection: "dead peer", outcomes: `(200|101) cut`,
	},
	{
		difference: "Connections beyond `EDGE_MAX_CONNECTIONS` are closed.",
		reason:     "Each takes memory and a file descriptor.",
		protection: "connections", outcomes: `200 complete, cut`,
	},
	{
		difference: "Upgrades beyond `EDGE_MAX_UPGRADED`, and requests that would wait for a cold start beyond `EDGE_PARKED_PER_FUNCTION` or `EDGE_PARKED_TOTAL`, get 503.",
		reason:     "Each takes memory and a file descriptor.",
		protection: "capacity", outcomes: `(200|101) complete, 503 complete`,
	},
	{
		difference: "HTTP/2 streams whose data waits to be read get 503 or are reset beyond [`EDGE_MAX_STALLED_BYTES`](#stalled-http2-streams).",
		reason:     "An upload holds up to 512 KiB of the edge's memory, and a gRPC response 192 KiB.",
		protection: "stalled streams", outcomes: `\w+ cut, OK complete|OK complete, \w+ cut`,
	},
	{
		difference: "An external caller gets 429 beyond its share of these limits, which is `EDGE_CALLER_PERCENT`.",
		reason:     "One caller must not shut out the others.",
		protection: "share", outcomes: `101 complete, 429 complete`,
	},
}

// forbiddenDifferences returns the differences between two observations that no allowance covers.
func (s scenario) forbiddenDifferences(direct, edge observation) (found []string) {
	if s.protection != "" {
		a := allowances[slices.IndexFunc(allowances, func(a allowance) bool { return a.protection == s.protection })]
		if !matches("^("+a.outcomes+")$", edge[outcomesKey]) {
			return []string{fmt.Sprintf("outcomes: %q, want %q. %s", edge[outcomesKey], a.outcomes, a.difference)}
		}
		return nil
	}
	if direct[outcomesKey] != edge[outcomesKey] { // all other differences follow from this one
		return []string{fmt.Sprintf("outcomes: %q -> %q %s", direct[outcomesKey], edge[outcomesKey], edge[errorKey])}
	}
	all := maps.Clone(direct)
	maps.Copy(all, edge)
	delete(all, errorKey)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		isSpelling := strings.HasPrefix(key, "spelling")
		if direct[key] == edge[key] || (isSpelling && (direct[key] == "" || edge[key] == "")) {
			continue
		}
		text := fmt.Sprintf("%s: %.100q -> %.100q", key, direct[key], edge[key])
		isAllowed := slices.ContainsFunc(allowances, func(a allowance) bool {
			return a.pattern != "" && (a.where == nil || a.where(s)) && matches(a.pattern, text)
		})
		if !isAllowed || strings.HasPrefix(key, "spelling of response field x-amz-meta-") {
			found = append(found, text)
		}
	}
	return found
}

func matches(pattern, text string) bool {
	compiled, ok := compiledPatterns.Load(pattern)
	if !ok {
		compiled = regexp.MustCompile(pattern)
		compiledPatterns.Store(pattern, compiled)
	}
	return compiled.(*regexp.Regexp).MatchString(text)
}

var compiledPatterns sync.Map

func TestManualListsAllowedDifferences(t *testing.T) {
	const page = "../../docs/reference/differences.md"
	const marker = "<!-- The rest of this page is generated from integration/transparency/allowed_test.go. -->\n"
	text, err := os.ReadFile(page)
	harness.Must(t, err)
	written, _, _ := strings.Cut(string(text), marker)
	var changes, protections string
	for _, a := range allowances {
		row := "| " + a.difference + " | " + a.reason + " |\n"
		if a.protection == "" {
			changes += row
		} else {
			protections += row
		}
	}
	const rule = " | Reason |\n|---|---|\n"
	testkit.CompareOutput(t, page, written+marker+"\n| Change"+rule+changes+"\n| Protection"+rule+protections)
}

func TestEveryProtectionHasAScenario(t *testing.T) {
	scenarios := allScenarios(t)
	for _, a := range allowances {
		isUsed := slices.ContainsFunc(scenarios, func(s scenario) bool { return s.protection == a.protection })
		if a.protection != "" && !isUsed {
			t.Errorf("no scenario meets the protection %q", a.protection)
		}
	}
}
