package transparency

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// routing selects how a request addresses the function.
type routing int

const (
	byFunctionPath routing = iota // /function/NAME is prepended to the path
	byHostName                    // the path is unchanged, and Host selects the function
	edgeRoute                     // the path is an API route of the edge itself
)

// requestCase is one raw request and the response that the caller should get.
type requestCase struct {
	name           string
	function       string // defaults to "app"
	routing        routing
	callerLocation string // "outside" connects through a non-loopback address
	// rawRequest is the request line followed by header fields. The version defaults to HTTP/1.1, and Host is
	// added if missing.
	rawRequest string
	body       string
	// want lists lines that the response must have both directly and through SlimFaas, and wantProxied those that
	// it must have only through SlimFaas. A line starting with "no " is a prefix that no line may have, and * is a
	// wildcard.
	//
	//	< 200           the status
	//	< Name: value   a response header field
	//	< leads to URL  the Location, resolved against the request URL
	//	> GET /x        what the function received: the request line, then its header fields
	//	= text          any other response body, or the data echoed through a tunnel
	//
	// {called}, {replica}, {prefix} and {seen} are replaced with the rawTarget's dialAddress, replicaAddress,
	// callerPrefix and receivedPrefix.
	want, wantProxied []string
}

const (
	h2cOfferHeaders = "\nConnection: Upgrade, HTTP2-Settings\nHTTP2-Settings: " +
		"AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA"
	webSocketHeaders = "\nConnection: Upgrade\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\nSec-WebSocket-Version: 13\n" +
		"Upgrade: websocket"
)

var wantUpgradeNotForwarded = []string{"no > Upgrade", "no > Http2-Settings", "no > Connection"}

// upgradeCases check that the edge drops upgrade offers that a server may ignore (h2c, TLS) and leaves all
// others to the function.
var upgradeCases = []requestCase{
	{
		name: "Java offers h2c", rawRequest: "GET /x?y" + h2cOfferHeaders + "\nUpgrade: h2c",
		want: []string{"< 200", "> GET {seen}/x?y"}, wantProxied: wantUpgradeNotForwarded,
	},
	{
		name: "Java offers h2c with a body", rawRequest: "POST /x" + h2cOfferHeaders + "\nUpgrade: h2c", body: "hello",
		want: []string{"< 200", "> body of 5, <nil>"}, wantProxied: wantUpgradeNotForwarded,
	},
	{
		name: "TLS is offered", rawRequest: "GET /x\nConnection: Upgrade\nUpgrade: TLS/1.2", want: []string{"< 200"},
		wantProxied: wantUpgradeNotForwarded,
	},
	{
		name: "upgrade offer names HTTP/2.0 instead of h2c", rawRequest: "GET /x\nConnection: Upgrade\nUpgrade: HTTP/2.0",
		want: []string{"< 200"}, wantProxied: wantUpgradeNotForwarded,
	},
	{
		name:       "upgrade offer lists only ignorable protocols",
		rawRequest: "GET /x\nConnection: Upgrade\nUpgrade: TLS/1.3, h2c",
		want:       []string{"< 200"}, wantProxied: wantUpgradeNotForwarded,
	},
	{name: "upgrade offer lists WebSocket and h2c",
		rawRequest: "GET /upgrade\nConnection: Upgrade\nUpgrade: websocket, h2c",
		want:       []string{"< 101", "= hello"}, wantProxied: []string{"< X-Saw: websocket"}},
	{
		name: "docker attach", rawRequest: "POST /upgrade\nConnection: Upgrade\nUpgrade: tcp",
		want: []string{"< 101", "< Upgrade: tcp", "= hello"},
	},
	{
		name: "kubectl exec", rawRequest: "POST /upgrade?command=sh\nConnection: Upgrade\nUpgrade: SPDY/3.1",
		want: []string{"< 101", "< Upgrade: SPDY/3.1", "= hello"},
	},
	{
		name: "headscale", rawRequest: "POST /upgrade\nConnection: upgrade\nUpgrade: tailscale-control-protocol",
		want: []string{"< 101", "< Upgrade: tailscale-control-protocol", "= hello"},
	},
	{
		name: "an upgrade that the function does not want", rawRequest: "GET /x\nConnection: Upgrade\nUpgrade: tcp",
		want: []string{"< 200", "> GET {seen}/x"},
	},
	{
		name:       "function switches to a protocol that was not offered",
		rawRequest: "GET /upgrade-to-another\nConnection: Upgrade\nUpgrade: tcp",
		want:       []string{}, wantProxied: []string{"< 502"},
	},
	{
		name: "Java asks for the health", routing: edgeRoute, rawRequest: "GET /health" + h2cOfferHeaders + "\nUpgrade: h2c",
		wantProxied: []string{"< 200"},
	},
	{
		name: "Java lists the functions", routing: edgeRoute,
		rawRequest: "GET /status-functions" + h2cOfferHeaders + "\nUpgrade: h2c", wantProxied: []string{"< 200"},
	},
	{
		name: "Java wakes a function", routing: edgeRoute,
		rawRequest:  "POST /wake-function/app" + h2cOfferHeaders + "\nUpgrade: h2c",
		wantProxied: []string{"< 204"},
	},
	{
		name: "Java makes an async call", routing: edgeRoute,
		rawRequest: "POST /async-function/app/x" + h2cOfferHeaders + "\nUpgrade: h2c", body: "hello",
		wantProxied: []string{"< 202", "< Slimfaas-Element-Id: *"},
	},
	{
		name: "Java publishes an event", routing: edgeRoute,
		rawRequest: "POST /publish-event/based/x" + h2cOfferHeaders + "\nUpgrade: h2c", body: "hello",
		wantProxied: []string{"< 204"},
	},
}

// protocolCases cover HTTP/1.0, which old load balancers, monitors and ab speak, as well as Expect and
// absolute URLs.
var protocolCases = []requestCase{
	{
		name: "HTTP 1.0", rawRequest: "GET /x HTTP/1.0", want: []string{"< 200", "> GET {seen}/x"},
		wantProxied: []string{"no < Transfer-Encoding"},
	},
	{
		name: "HTTP 1.0 that keeps its connection", rawRequest: "GET /x HTTP/1.0\nConnection: keep-alive",
		want: []string{"< 200", "< Connection: keep-alive", "> GET {seen}/x"},
	},
	{
		name: "HTTP 1.0 with a body", rawRequest: "POST /x HTTP/1.0", body: "hello",
		want: []string{"< 200", "> body of 5, <nil>"},
	},
	{
		name: "Expect", rawRequest: "POST /x\nExpect: 100-continue", body: "hello",
		want: []string{"< 100", "< 200", "> body of 5, <nil>"},
	},
	{
		name: "Expect is rejected", rawRequest: "POST /early/401\nExpect: 100-continue", body: "hello",
		want: []string{"< 401", "= early"},
	},
	{
		name: "an absolute URL in the request line", routing: edgeRoute,
		rawRequest:  "GET http://www.example.org/function/app/x",
		wantProxied: []string{"< 200", "> GET /x"},
	},
}

// methodCases cover extension methods, such as those of WebDAV, CalDAV and caches, and QUERY.
var methodCases = []requestCase{
	{name: "a custom method", rawRequest: "frobnicate /x", want: []string{"< 200", "> frobnicate {seen}/x"}},
	{
		name: "QUERY has a body", rawRequest: "QUERY /x", body: "select",
		want: []string{"< 200", "> QUERY {seen}/x", "> body of 6, <nil>"},
	},
	{
		name: "PROPFIND has a body", rawRequest: "PROPFIND /x\nDepth: 1", body: "<propfind/>",
		want: []string{"< 200", "> PROPFIND {seen}/x", "> Depth: 1", "> body of 11, <nil>"},
	},
	{
		name: "PROPFIND routed by host name", routing: byHostName, rawRequest: "PROPFIND /x\nHost: app.example.com",
		want: []string{"< 200", "> PROPFIND /x"},
	},
	{name: "TRACE", rawRequest: "TRACE /x", wantProxied: []string{"< 405", "no > "}},
	{
		name: "TRACE routed by host name", routing: byHostName, rawRequest: "TRACE /x\nHost: app.example.com",
		wantProxied: []string{"< 405", "no > "},
	},
	{
		name: "CONNECT", routing: edgeRoute, rawRequest: "CONNECT example.com:443\nHost: example.com:443",
		wantProxied: []string{"< 405"},
	},
}

func init() {
	for _, method := range []string{
		"REPORT", "PROPPATCH", "MKCOL", "MKCALENDAR", "COPY", "MOVE", "LOCK", "UNLOCK", "SEARCH", "PURGE", "BAN",
		"LINK", "M-SEARCH",
	} {
		methodCases = append(methodCases, requestCase{
			name:       method,
			rawRequest: method + " /x",
			want:       []string{"< 200", "> " + method + " {seen}/x"},
		})
	}
}

// limitCases cover the size limits of headers, URLs and bodies.
var limitCases = []requestCase{
	{
		name: "30 KiB of cookies", rawRequest: "GET /x" + strings.Repeat("\nCookie: "+strings.Repeat("c", 7600), 4),
		want: []string{"< 200", "> Cookie: ccc*"},
	},
	{
		name: "more than 32 KiB of fields", rawRequest: "GET /x" + strings.Repeat("\nX-Long: "+strings.Repeat("c", 8000), 6),
		wantProxied: []string{"< 431"},
	},
	{
		name: "a path of 8,000 bytes", rawRequest: "GET /" + strings.Repeat("x", 8000-len("/function/app/")),
		want: []string{"< 200", "> GET {seen}/xxx*"},
	},
	{
		name: "a query of 8,000 bytes", rawRequest: "GET /x?" + strings.Repeat("x", 8000-len("/function/app/x?")),
		want: []string{"< 200", "> GET {seen}/x?xxx*"},
	},
	{name: "a path of 20,000 bytes", rawRequest: "GET /" + strings.Repeat("x", 20_000), wantProxied: []string{"< 414"}},
	{
		name: "a body over the function's limit", function: "small", rawRequest: "POST /x", body: strings.Repeat("x", 1025),
		wantProxied: []string{"< 413", "no > "},
	},
	{
		name: "a body that just fits", function: "small", rawRequest: "POST /x", body: strings.Repeat("x", 1024),
		want: []string{"< 200", "> body of 1024, <nil>"},
	},
	{
		name: "large body within a raised MaxBodySize", function: "large", rawRequest: "POST /count",
		body: strings.Repeat("x", maxBodyBytes+1),
		want: []string{"< 200", fmt.Sprint("= ", maxBodyBytes+1)},
	},
	{
		name: "large body over the default limit", rawRequest: "POST /count", body: strings.Repeat("x", maxBodyBytes+1),
		wantProxied: []string{"< 413"},
	},
}

// hostAndPathCases check that an application sees the host and path under which it was called, and that its
// redirects lead back there.
var hostAndPathCases = []requestCase{
	{
		name: "routed by host name", routing: byHostName, rawRequest: "GET /x\nHost: App.example.com:8080",
		want: []string{"< 200", "> GET /x", "> Host: App.example.com:8080"},
	},
	{
		name: "routed by host name, with a body", routing: byHostName, rawRequest: "POST /x\nHost: app.example.com",
		body: "hello",
		want: []string{"< 200", "> Host: app.example.com"},
	},
	{
		name: "routed by host name, with Expect", routing: byHostName,
		rawRequest: "POST /x\nHost: app.example.com\nExpect: 100-continue", body: "hello",
		want: []string{"< 200", "> Host: app.example.com"},
	},
	{
		name: "routed by host name, with Upgrade", routing: byHostName,
		rawRequest: "POST /upgrade\nHost: app.example.com\nConnection: Upgrade\nUpgrade: tcp",
		want:       []string{"< 101", "< X-Host: app.example.com"},
	},
	{
		name: "routed by path", rawRequest: "GET /x\nHost: www.example.org", want: []string{"< 200"},
		wantProxied: []string{"> Host: {replica}", "> X-Forwarded-Host: www.example.org"},
	},
	{
		name: "routed by path, with PreserveHost", function: "preserve", rawRequest: "GET /x\nHost: www.example.org",
		want: []string{"< 200", "> Host: www.example.org"},
	},
	{
		name: "routed by path, with PreserveHost and Expect", function: "preserve",
		rawRequest: "PUT /x\nHost: www.example.org\nExpect: 100-continue", body: "hello",
		want: []string{"< 200", "> Host: www.example.org"},
	},
	{
		name: "same-origin WebSocket", routing: byHostName,
		rawRequest: "GET /socket\nHost: app.example.com\nOrigin: http://app.example.com" + webSocketHeaders,
		want:       []string{"< 101", "< Sec-Websocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="},
	},
	{
		name: "cross-origin WebSocket", routing: byHostName,
		rawRequest: "GET /socket\nHost: app.example.com\nOrigin: http://evil.example.com" + webSocketHeaders,
		want:       []string{"< 403"},
	},

	{
		name: "redirect when routed by host name", routing: byHostName, rawRequest: "GET /redirect\nHost: app.example.com",
		want: []string{"< 302", "< Location: http://app.example.com/there"},
	},
	{
		name: "a redirect to the replica's own address", rawRequest: "GET /redirect",
		want: []string{"< 302", "< leads to http://{called}{prefix}/there"},
	},
	{
		name: "redirect with PreserveHost", function: "preserve", rawRequest: "GET /redirect\nHost: www.example.org",
		want: []string{"< 302", "< Location: http://www.example.org/there"},
	},
	{
		name: "redirect to an absolute path is not rewritten", rawRequest: "GET /login",
		want: []string{"< 302", "< Location: /there", "< Set-Cookie: sid=1; Path=/; HttpOnly"},
	},
	{name: "a redirect of an app that assumes it is mounted at /", function: "fixed", rawRequest: "GET /login",
		want: []string{
			"< 302", "< leads to http://{called}{prefix}/there",
		},
		wantProxied: []string{"< Set-Cookie: sid=1; Path=/function/fixed*"}},
	{
		name: "redirect to another site", function: "fixed", rawRequest: "GET /away",
		want: []string{"< 302", "< Location: https://login.example.net/there"},
	},

	{name: "an untrusted client sends proxy headers",
		rawRequest: "GET /x\nX-Forwarded-Port: 666\nX-Forwarded-Ssl: on\nX-Real-Ip: 10.0.0.1\nForwarded: host=other.example",
		want:       []string{"< 200"}, wantProxied: []string{
			"no > X-Forwarded-Port", "no > X-Forwarded-Ssl", "no > X-Real-Ip", "no > Forwarded",
		}},
	{
		name: "an app with a base path", function: "based", rawRequest: "GET /x?y",
		want:        []string{"< 200", "> GET {seen}/x?y"},
		wantProxied: []string{"no > X-Forwarded-Prefix"},
	},
	{
		name: "an app with a base path, with Expect", function: "based", rawRequest: "PUT /x\nExpect: 100-continue",
		body: "hello", want: []string{"< 200", "> PUT {seen}/x"}, wantProxied: []string{"no > X-Forwarded-Prefix"},
	},
	{
		name: "a path rule of an app with a base path", function: "based", callerLocation: "outside",
		rawRequest:  "GET /admin",
		wantProxied: []string{"< 404", "no > "},
	},
}

const preflightHeaders = "\nOrigin: https://page.example.org\nAccess-Control-Request-Method: PUT\n" +
	"Access-Control-Request-Headers: x-mine"

const localPage = "http://localhost:5173"

// corsCases check that the edge leaves CORS to a function that handles it. For one that does not, it admits pages on
// localhost.
var corsCases = []requestCase{
	{name: "a preflight", rawRequest: "OPTIONS /cors" + preflightHeaders, want: wantAppPreflight},
	{
		name: "preflight routed by host name", routing: byHostName,
		rawRequest: "OPTIONS /cors\nHost: app.example.com" + preflightHeaders, want: wantAppPreflight,
	},
	{
		name: "preflight needs no API key", function: "keyed", callerLocation: "outside",
		rawRequest: "OPTIONS /cors" + preflightHeaders,
		want:       wantAppPreflight,
	},
	{
		name: "cross-origin request needs the API key", function: "keyed", callerLocation: "outside",
		rawRequest:  "PUT /cors\nOrigin: " + localPage,
		wantProxied: []string{"< 401", "< Access-Control-Allow-Origin: " + localPage},
	},
	{name: "cross-origin request keeps the app's CORS headers",
		rawRequest: "PUT /cors\nOrigin: https://page.example.org", want: []string{
			"< 200", "< Access-Control-Allow-Origin: https://page.example.org", "< Access-Control-Allow-Credentials: true",
			"< Access-Control-Expose-Headers: X-Total", "< X-Total: 17",
		}},
	{
		name: "a call of an app that knows nothing of CORS", rawRequest: "GET /there\nOrigin: " + localPage,
		want: []string{"< 200"}, wantProxied: []string{"< Access-Control-Allow-Origin: " + localPage},
	},
	{
		name:       "a preflight of an app that knows nothing of CORS",
		rawRequest: "OPTIONS /there\nAccess-Control-Request-Method: PUT\nOrigin: " + localPage,
		wantProxied: []string{
			"< 204", "< Access-Control-Allow-Origin: " + localPage, "< Access-Control-Allow-Methods: *",
		},
	},
	{
		name: "another website reads nothing", rawRequest: "GET /there\nOrigin: https://page.example.org",
		want: []string{"< 200", "no < Access-Control-"},
	},
	{
		name: "another website's preflight allows nothing", rawRequest: "OPTIONS /there" + preflightHeaders,
		want: []string{"no < Access-Control-"},
	},
	{name: "cross-origin async call exposes its response headers", routing: edgeRoute,
		rawRequest: "POST /async-function/app/x\nOrigin: " + localPage, body: "hello", wantProxied: []string{
			"< 202", "< Access-Control-Allow-Origin: " + localPage,
			"< Access-Control-Expose-Headers: *SlimFaas-Element-Id*Retry-After*Preference-Applied*Server-Timing*",
		}},
}

var wantAppPreflight = []string{
	"< 204", "< Access-Control-Allow-Origin: https://page.example.org", "< Access-Control-Allow-Credentials: true",
	"< Access-Control-Allow-Methods: PUT", "< Access-Control-Allow-Headers: x-mine", "< Access-Control-Max-Age: 7",
}

// webhookCases cover paths under a function's own host name that are turned into async calls, and the
// verification requests that must stay synchronous.
var webhookCases = []requestCase{
	{
		name: "a webhook", function: "hooks", routing: byHostName, rawRequest: "POST /hooks/pay?x\nHost: hooks.example.com",
		body: "paid", want: nil, wantProxied: []string{"< 202", "< Slimfaas-Element-Id: *"},
	},
	{
		name: "webhook verification by GET", function: "hooks", routing: byHostName,
		rawRequest: "GET /hooks/pay?challenge=1\nHost: hooks.example.com",
		want:       []string{"< 200", "> GET /hooks/pay?challenge=1"},
	},
	{
		name: "webhook verification by HEAD", function: "hooks", routing: byHostName,
		rawRequest: "HEAD /hooks/pay\nHost: hooks.example.com", want: []string{"< 200"},
	},
	{
		name: "webhook verification by OPTIONS", function: "hooks", routing: byHostName,
		rawRequest: "OPTIONS /hooks/pay\nHost: hooks.example.com", want: []string{"< 200", "> OPTIONS /hooks/pay"},
	},
	{
		name: "webhook path configured to respond with 200", function: "hooks", routing: byHostName,
		rawRequest: "POST /keel\nHost: hooks.example.com",
		body:       "new image", want: nil, wantProxied: []string{"< 200", "< Slimfaas-Element-Id: *"},
	},
	{
		name: "a sender verifies by POST, with a query", function: "hooks", routing: byHostName,
		rawRequest: "POST /hooks/graph?validationToken=a%20b\nHost: hooks.example.com",
		want:       []string{"< 200", "> POST /hooks/graph?validationToken=a%20b"},
	},
	{
		name: "a sender verifies by POST, with a header", function: "hooks", routing: byHostName,
		rawRequest: "POST /hooks/grid\nHost: hooks.example.com\nAeg-Event-Type: SubscriptionValidation",
		want:       []string{"< 200", "> POST /hooks/grid"},
	},
	{
		name: "subdomain matches the wildcard host", function: "hooks", routing: byHostName,
		rawRequest: "GET /here\nHost: a.tenant.hooks.example.com",
		want:       []string{"< 200", "> GET /here", "> Host: a.tenant.hooks.example.com"},
	},
	{
		name: "path outside AsyncPaths stays synchronous", function: "hooks", routing: byHostName,
		rawRequest: "POST /hooksy\nHost: hooks.example.com",
		want:       []string{"< 200", "> POST /hooksy"},
	},
}

// run sends the request directly to the function and then through SlimFaas.
func (tc requestCase) run(t *testing.T, st *clientStack) {
	functionName := tc.function
	if functionName == "" {
		functionName = "app"
	}
	app := st.apps[functionName]
	if len(tc.want) > 0 {
		basePath := ""
		if functionName == "based" {
			basePath = "/function/based"
		}
		tc.check(t, "direct", rawTarget{app.address, app.address, basePath, basePath}, tc.want)
	}
	proxied := rawTarget{dialAddress: st.edgeAddress, replicaAddress: app.address}
	if tc.routing == byFunctionPath {
		proxied.callerPrefix = "/function/" + functionName
	}
	if functionName == "based" {
		proxied.receivedPrefix = "/function/based"
	}
	if tc.callerLocation == "outside" {
		if st.externalAddress == "" {
			t.Skip("this machine has only a loopback address, so no caller can be external")
		}
		proxied.dialAddress = st.externalAddress
	}
	tc.check(t, "through SlimFaas", proxied, append(slices.Clone(tc.want), tc.wantProxied...))
}

// A rawTarget is one way to reach a function: directly or through SlimFaas.
type rawTarget struct {
	dialAddress, replicaAddress string // host:port that the caller dials, and that of the function
	callerPrefix                string // path prefix that the caller uses
	receivedPrefix              string // path prefix that the function sees
}

func (tc requestCase) check(t *testing.T, label string, target rawTarget, want []string) {
	t.Helper()
	got, err := target.roundTrip(t, tc.rawRequest, tc.body)
	if err != nil {
		t.Errorf("%s: %v; before that came:\n%s", label, err, strings.Join(got, "\n"))
		return
	}
	placeholders := strings.NewReplacer("{called}", target.dialAddress, "{replica}", target.replicaAddress, "{prefix}",
		target.callerPrefix, "{seen}",
		target.receivedPrefix)
	for _, line := range want {
		line = placeholders.Replace(line)
		forbiddenPrefix, isNegated := strings.CutPrefix(line, "no ")
		satisfied := slices.ContainsFunc(got, func(l string) bool {
			return l == line || strings.Contains(line, "*") && matchesPattern(l, line)
		})
		if isNegated {
			satisfied = !slices.ContainsFunc(got, func(l string) bool { return strings.HasPrefix(l, forbiddenPrefix) })
		}
		if !satisfied {
			t.Errorf("%s: the response does not satisfy %.200q:\n%.2000s", label, line, strings.Join(got, "\n"))
			return
		}
	}
}

// matchesPattern reports whether line starts with pattern, in which * matches any text.
func matchesPattern(line, pattern string) bool {
	for i, part := range strings.Split(pattern, "*") {
		at := strings.Index(line, part)
		if at < 0 || i == 0 && at != 0 {
			return false
		}
		line = line[at+len(part):]
	}
	return true
}

// roundTrip writes the request to a raw connection, so that no client library normalizes it. It returns the
// response in the line format of requestCase.want.
func (e rawTarget) roundTrip(t *testing.T, rawRequest, body string) ([]string, error) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", e.dialAddress, testkit.Deadline)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	requestLine, fields, _ := strings.Cut(rawRequest, "\n")
	method, target, _ := strings.Cut(requestLine, " ")
	target, version, _ := strings.Cut(target, " ")
	if version == "" {
		version = "HTTP/1.1"
	}
	if fields != "" {
		fields += "\n"
	}
	if !strings.Contains("\n"+fields, "\nHost: ") {
		fields += "Host: " + e.dialAddress + "\n"
	}
	if body != "" {
		fields += fmt.Sprintf("Content-Length: %d\n", len(body))
	}
	writeErr := make(chan error, 1)
	go func() {
		_, err := io.WriteString(conn,
			method+" "+e.callerPrefix+target+" "+version+"\r\n"+strings.ReplaceAll(fields, "\n", "\r\n")+"\r\n"+body)
		writeErr <- err
	}()
	lines, err := e.readResponseLines(conn, method, target)
	if err != nil {
		_ = conn.Close()
		//nolint:errorlint // the write error is only informative
		return lines, fmt.Errorf("%w (writing: %v)", err, <-writeErr)
	}
	return lines, nil
}

func (e rawTarget) readResponseLines(conn net.Conn, method, target string) (lines []string, err error) {
	in := bufio.NewReader(conn)
	var resp *http.Response
	for resp == nil || resp.StatusCode < 200 && resp.StatusCode != http.StatusSwitchingProtocols {
		resp, err = http.ReadResponse(in, &http.Request{Method: method})
		if err != nil {
			return lines, fmt.Errorf("reading the response: %w", err)
		}
		lines = append(lines, fmt.Sprint("< ", resp.StatusCode))
	}
	defer resp.Body.Close()
	for name, values := range resp.Header {
		for _, v := range values {
			lines = append(lines, "< "+name+": "+v)
		}
	}
	if location, err := url.Parse(resp.Header.Get("Location")); err == nil && location.String() != "" {
		base := &url.URL{Scheme: "http", Host: e.dialAddress, Path: e.callerPrefix + target}
		lines = append(lines, "< leads to "+base.ResolveReference(location).String())
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		if resp.Header.Get("Sec-Websocket-Accept") != "" {
			return lines, nil // testBrowser covers WebSocket frames
		}
		if _, err := io.WriteString(conn, "hello\n"); err != nil {
			return lines, err
		}
		echoed, err := in.ReadString('\n')
		return append(lines, "= "+strings.TrimSpace(echoed)), err
	}
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return lines, fmt.Errorf("reading the body: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if !strings.HasPrefix(line, "> ") {
			line = "= " + line
		}
		lines = append(lines, line)
	}
	return lines, nil
}
