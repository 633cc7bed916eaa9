package clients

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
)

// place is where a request of the table goes.
type place int

const (
	underFunction place = iota // to /function/NAME and the path
	ownName                    // to the path as it is, for its Host is a name of the function's own
	ourRoute                   // to a route of ours; the function alone has no such thing
)

// request is a row of the table: one request, and what its caller gets when all is right.
type request struct {
	name string
	to   string // the function; empty: app
	at   place
	from string // "outside": by an address of this machine that is not loopback
	// send is the request line, of HTTP/1.1 where it names no version, and the fields. A Host is added where it has none.
	send string
	body string
	// want are lines of the answer, both from the function alone and through us; ours are those through us only. A line that
	// begins with "no " is the start of lines that must not be there, and one that ends with * is the start of a line.
	//
	//	< 200           the status
	//	< Name: value   a field of the answer
	//	< leads to URL  where its Location leads from the address that was called
	//	> GET /x        what the function saw: the request line, then its fields
	//	= text          the body of other answers; what comes back through a tunnel
	//
	// {called} is the host and port that the caller connected to, {replica} that of the function, {prefix} what a path at the caller has
	// in front of that at the function.
	want, ours []string
}

const (
	offersHTTP2 = "\nConnection: Upgrade, HTTP2-Settings\nHTTP2-Settings: AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA"
	asWebSocket = "\nConnection: Upgrade\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\nSec-WebSocket-Version: 13\nUpgrade: websocket"
)

var notForwarded = []string{"no > Upgrade", "no > Http2-Settings", "no > Connection"}

// upgrades: what HTTP lets a server ignore is ignored, and the rest is the function's to answer.
var upgrades = []request{
	{name: "Java offers h2c", send: "GET /x?y" + offersHTTP2 + "\nUpgrade: h2c", want: []string{"< 200", "> GET {seen}/x?y"}, ours: notForwarded},
	{name: "Java offers h2c with a body", send: "POST /x" + offersHTTP2 + "\nUpgrade: h2c", body: "hello", want: []string{"< 200", "> body of 5, <nil>"}, ours: notForwarded},
	{name: "TLS is offered", send: "GET /x\nConnection: Upgrade\nUpgrade: TLS/1.2", want: []string{"< 200"}, ours: notForwarded},
	{name: "HTTP/2 is offered by another name", send: "GET /x\nConnection: Upgrade\nUpgrade: HTTP/2.0", want: []string{"< 200"}, ours: notForwarded},
	{name: "a list of what is ignored", send: "GET /x\nConnection: Upgrade\nUpgrade: TLS/1.3, h2c", want: []string{"< 200"}, ours: notForwarded},
	{name: "a list with a WebSocket in it", send: "GET /upgrade\nConnection: Upgrade\nUpgrade: websocket, h2c",
		want: []string{"< 101", "= hello"}, ours: []string{"< X-Saw: websocket"}},
	{name: "docker attach", send: "POST /upgrade\nConnection: Upgrade\nUpgrade: tcp", want: []string{"< 101", "< Upgrade: tcp", "= hello"}},
	{name: "kubectl exec", send: "POST /upgrade?command=sh\nConnection: Upgrade\nUpgrade: SPDY/3.1", want: []string{"< 101", "< Upgrade: SPDY/3.1", "= hello"}},
	{name: "headscale", send: "POST /upgrade\nConnection: upgrade\nUpgrade: tailscale-control-protocol", want: []string{"< 101", "< Upgrade: tailscale-control-protocol", "= hello"}},
	{name: "an upgrade that the function does not want", send: "GET /x\nConnection: Upgrade\nUpgrade: tcp", want: []string{"< 200", "> GET {seen}/x"}},
	{name: "a protocol that nobody asked for", send: "GET /upgrade-to-another\nConnection: Upgrade\nUpgrade: tcp", want: []string{}, ours: []string{"< 502"}},
	{name: "Java asks for the health", at: ourRoute, send: "GET /health" + offersHTTP2 + "\nUpgrade: h2c", ours: []string{"< 200"}},
	{name: "Java lists the functions", at: ourRoute, send: "GET /status-functions" + offersHTTP2 + "\nUpgrade: h2c", ours: []string{"< 200"}},
	{name: "Java wakes a function", at: ourRoute, send: "POST /wake-function/app" + offersHTTP2 + "\nUpgrade: h2c", ours: []string{"< 204"}},
	{name: "Java calls later", at: ourRoute, send: "POST /async-function/app/x" + offersHTTP2 + "\nUpgrade: h2c", body: "hello", ours: []string{"< 202", "< Slimfaas-Element-Id: *"}},
	{name: "Java publishes an event", at: ourRoute, send: "POST /publish-event/based/x" + offersHTTP2 + "\nUpgrade: h2c", body: "hello", ours: []string{"< 204"}},
}

// versions: old balancers, monitors and ab speak HTTP/1.0.
var versions = []request{
	{name: "HTTP 1.0", send: "GET /x HTTP/1.0", want: []string{"< 200", "> GET {seen}/x"}, ours: []string{"no < Transfer-Encoding"}},
	{name: "HTTP 1.0 that keeps its connection", send: "GET /x HTTP/1.0\nConnection: keep-alive", want: []string{"< 200", "< Connection: keep-alive", "> GET {seen}/x"}},
	{name: "HTTP 1.0 with a body", send: "POST /x HTTP/1.0", body: "hello", want: []string{"< 200", "> body of 5, <nil>"}},
	{name: "Expect", send: "POST /x\nExpect: 100-continue", body: "hello", want: []string{"< 100", "< 200", "> body of 5, <nil>"}},
	{name: "Expect, and the answer is no", send: "POST /early/401\nExpect: 100-continue", body: "hello", want: []string{"< 401", "= early"}},
	{name: "a whole address in the request line", at: ourRoute, send: "GET http://www.example.org/function/app/x", ours: []string{"< 200", "> GET /x"}},
}

// methods: what WebDAV, CalDAV, caches and the newest standard call with.
var methods = []request{
	{name: "a method of one's own", send: "frobnicate /x", want: []string{"< 200", "> frobnicate {seen}/x"}},
	{name: "QUERY has a body", send: "QUERY /x", body: "select", want: []string{"< 200", "> QUERY {seen}/x", "> body of 6, <nil>"}},
	{name: "PROPFIND has a body", send: "PROPFIND /x\nDepth: 1", body: "<propfind/>", want: []string{"< 200", "> PROPFIND {seen}/x", "> Depth: 1", "> body of 11, <nil>"}},
	{name: "PROPFIND under a name of its own", at: ownName, send: "PROPFIND /x\nHost: app.example.com", want: []string{"< 200", "> PROPFIND /x"}},
	{name: "TRACE", send: "TRACE /x", ours: []string{"< 405", "no > "}},
	{name: "TRACE under a name of its own", at: ownName, send: "TRACE /x\nHost: app.example.com", ours: []string{"< 405", "no > "}},
	{name: "CONNECT", at: ourRoute, send: "CONNECT example.com:443\nHost: example.com:443", ours: []string{"< 405"}},
}

func init() {
	for _, method := range []string{"REPORT", "PROPPATCH", "MKCOL", "MKCALENDAR", "COPY", "MOVE", "LOCK", "UNLOCK", "SEARCH", "PURGE", "BAN", "LINK", "M-SEARCH"} {
		methods = append(methods, request{name: method, send: method + " /x", want: []string{"< 200", "> " + method + " {seen}/x"}})
	}
}

// limits that people bring with them.
var limits = []request{
	{name: "30 KiB of cookies", send: "GET /x" + strings.Repeat("\nCookie: "+strings.Repeat("c", 7600), 4), want: []string{"< 200", "> Cookie: ccc*"}},
	{name: "more than 32 KiB of fields", send: "GET /x" + strings.Repeat("\nX-Long: "+strings.Repeat("c", 8000), 6), ours: []string{"< 431"}},
	{name: "a path of 8,000 bytes", send: "GET /" + strings.Repeat("x", 8000-len("/function/app/")), want: []string{"< 200", "> GET {seen}/xxx*"}},
	{name: "a query of 8,000 bytes", send: "GET /x?" + strings.Repeat("x", 8000-len("/function/app/x?")), want: []string{"< 200", "> GET {seen}/x?xxx*"}},
	{name: "a path of 20,000 bytes", send: "GET /" + strings.Repeat("x", 20_000), ours: []string{"< 414"}},
	{name: "a body that the function has no room for", to: "small", send: "POST /x", body: strings.Repeat("x", 1025), ours: []string{"< 413", "no > "}},
	{name: "a body that just fits", to: "small", send: "POST /x", body: strings.Repeat("x", 1024), want: []string{"< 200", "> body of 1024, <nil>"}},
	{name: "a container layer", to: "large", send: "POST /count", body: strings.Repeat("x", mostBody+1), want: []string{"< 200", fmt.Sprint("= ", mostBody+1)}},
	{name: "a container layer for another function", send: "POST /count", body: strings.Repeat("x", mostBody+1), ours: []string{"< 413"}},
}

// names: an application sees the name and the path under which it was called, and leads its callers there.
var names = []request{
	{name: "its own name", at: ownName, send: "GET /x\nHost: App.example.com:8080", want: []string{"< 200", "> GET /x", "> Host: App.example.com:8080"}},
	{name: "its own name, with a body", at: ownName, send: "POST /x\nHost: app.example.com", body: "hello", want: []string{"< 200", "> Host: app.example.com"}},
	{name: "its own name, with Expect", at: ownName, send: "POST /x\nHost: app.example.com\nExpect: 100-continue", body: "hello", want: []string{"< 200", "> Host: app.example.com"}},
	{name: "its own name, upgraded", at: ownName, send: "POST /upgrade\nHost: app.example.com\nConnection: Upgrade\nUpgrade: tcp", want: []string{"< 101", "< X-Host: app.example.com"}},
	{name: "by its path", send: "GET /x\nHost: www.example.org", want: []string{"< 200"}, ours: []string{"> Host: {replica}", "> X-Forwarded-Host: www.example.org"}},
	{name: "by its path, the name preserved", to: "preserve", send: "GET /x\nHost: www.example.org", want: []string{"< 200", "> Host: www.example.org"}},
	{name: "by its path, the name preserved with Expect", to: "preserve", send: "PUT /x\nHost: www.example.org\nExpect: 100-continue", body: "hello", want: []string{"< 200", "> Host: www.example.org"}},
	{name: "its own page opens a WebSocket", at: ownName, send: "GET /socket\nHost: app.example.com\nOrigin: http://app.example.com" + asWebSocket, want: []string{"< 101", "< Sec-Websocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="}},
	{name: "another page opens a WebSocket", at: ownName, send: "GET /socket\nHost: app.example.com\nOrigin: http://evil.example.com" + asWebSocket, want: []string{"< 403"}},

	{name: "a redirect under its own name", at: ownName, send: "GET /redirect\nHost: app.example.com", want: []string{"< 302", "< Location: http://app.example.com/there"}},
	{name: "a redirect to the replica's own address", send: "GET /redirect", want: []string{"< 302", "< leads to http://{called}{prefix}/there"}},
	{name: "a redirect, the name preserved", to: "preserve", send: "GET /redirect\nHost: www.example.org", want: []string{"< 302", "< Location: http://www.example.org/there"}},
	{name: "a redirect to a path is the site's", send: "GET /login", want: []string{"< 302", "< Location: /there", "< Set-Cookie: sid=1; Path=/; HttpOnly"}},
	{name: "a redirect of an app that knows no other place", to: "fixed", send: "GET /login", want: []string{"< 302", "< leads to http://{called}{prefix}/there"},
		ours: []string{"< Set-Cookie: sid=1; Path=/function/fixed*"}},
	{name: "a redirect to somebody else", to: "fixed", send: "GET /away", want: []string{"< 302", "< Location: https://login.example.net/there"}},

	{name: "a stranger speaks as proxies do", send: "GET /x\nX-Forwarded-Port: 666\nX-Forwarded-Ssl: on\nX-Real-Ip: 10.0.0.1\nForwarded: host=other.example",
		want: []string{"< 200"}, ours: []string{"no > X-Forwarded-Port", "no > X-Forwarded-Ssl", "no > X-Real-Ip", "no > Forwarded"}},
	{name: "an app with a base path", to: "based", send: "GET /x?y", want: []string{"< 200", "> GET {seen}/x?y"}, ours: []string{"no > X-Forwarded-Prefix"}},
	{name: "an app with a base path, with Expect", to: "based", send: "PUT /x\nExpect: 100-continue", body: "hello", want: []string{"< 200", "> PUT {seen}/x"}, ours: []string{"no > X-Forwarded-Prefix"}},
	{name: "a path rule of an app with a base path", to: "based", from: "outside", send: "GET /admin", ours: []string{"< 404", "no > "}},
}

const preflight = "\nOrigin: https://page.example.org\nAccess-Control-Request-Method: PUT\nAccess-Control-Request-Headers: x-mine"

// origins: a function that answers CORS itself is left to it, and where it does not, we do.
var origins = []request{
	{name: "a preflight", send: "OPTIONS /cors" + preflight, want: appsPreflight},
	{name: "a preflight under its own name", at: ownName, send: "OPTIONS /cors\nHost: app.example.com" + preflight, want: appsPreflight},
	{name: "a preflight has no key", to: "keyed", from: "outside", send: "OPTIONS /cors" + preflight, want: appsPreflight},
	{name: "the call after it needs the key", to: "keyed", from: "outside", send: "PUT /cors\nOrigin: https://page.example.org", ours: []string{"< 401", "< Access-Control-Allow-Origin: *"}},
	{name: "the call after it", send: "PUT /cors\nOrigin: https://page.example.org", want: []string{
		"< 200", "< Access-Control-Allow-Origin: https://page.example.org", "< Access-Control-Allow-Credentials: true", "< Access-Control-Expose-Headers: X-Total", "< X-Total: 17",
	}},
	{name: "a call of an app that knows nothing of CORS", send: "GET /there\nOrigin: https://page.example.org", want: []string{"< 200"}, ours: []string{"< Access-Control-Allow-Origin: *"}},
	{name: "a preflight of an app that knows nothing of CORS", send: "OPTIONS /there" + preflight, ours: []string{"< 204", "< Access-Control-Allow-Origin: *", "< Access-Control-Allow-Methods: *"}},
	{name: "a script follows its call", at: ourRoute, send: "POST /async-function/app/x\nOrigin: https://page.example.org", body: "hello", ours: []string{
		"< 202", "< Access-Control-Allow-Origin: *", "< Access-Control-Expose-Headers: *SlimFaas-Element-Id*Retry-After*Preference-Applied*Server-Timing*",
	}},
}

var appsPreflight = []string{
	"< 204", "< Access-Control-Allow-Origin: https://page.example.org", "< Access-Control-Allow-Credentials: true",
	"< Access-Control-Allow-Methods: PUT", "< Access-Control-Allow-Headers: x-mine", "< Access-Control-Max-Age: 7",
}

// hooks: paths that are taken as calls for later, under a name of the function's own.
var hooks = []request{
	{name: "a webhook", to: "hooks", at: ownName, send: "POST /hooks/pay?x\nHost: hooks.example.com", body: "paid", want: nil, ours: []string{"< 202", "< Slimfaas-Element-Id: *"}},
	{name: "a sender verifies the address", to: "hooks", at: ownName, send: "GET /hooks/pay?challenge=1\nHost: hooks.example.com", want: []string{"< 200", "> GET /hooks/pay?challenge=1"}},
	{name: "a sender asks with HEAD", to: "hooks", at: ownName, send: "HEAD /hooks/pay\nHost: hooks.example.com", want: []string{"< 200"}},
	{name: "a sender asks with OPTIONS", to: "hooks", at: ownName, send: "OPTIONS /hooks/pay\nHost: hooks.example.com", want: []string{"< 200", "> OPTIONS /hooks/pay"}},
	{name: "a sender wants 200", to: "hooks", at: ownName, send: "POST /keel\nHost: hooks.example.com", body: "new image", want: nil, ours: []string{"< 200", "< Slimfaas-Element-Id: *"}},
	{name: "a sender verifies by POST, with a query", to: "hooks", at: ownName, send: "POST /hooks/graph?validationToken=a%20b\nHost: hooks.example.com", want: []string{"< 200", "> POST /hooks/graph?validationToken=a%20b"}},
	{name: "a sender verifies by POST, with a header", to: "hooks", at: ownName, send: "POST /hooks/grid\nHost: hooks.example.com\nAeg-Event-Type: SubscriptionValidation", want: []string{"< 200", "> POST /hooks/grid"}},
	{name: "a name below the own one", to: "hooks", at: ownName, send: "GET /here\nHost: a.tenant.hooks.example.com", want: []string{"< 200", "> GET /here", "> Host: a.tenant.hooks.example.com"}},
	{name: "another path", to: "hooks", at: ownName, send: "POST /hooksy\nHost: hooks.example.com", want: []string{"< 200", "> POST /hooksy"}},
}

// run asks the function alone, then us.
func (q request) run(t *testing.T, s *stand) {
	to := q.to
	if to == "" {
		to = "app"
	}
	function := s.apps[to]
	if len(q.want) > 0 {
		seen := ""
		if to == "based" {
			seen = "/function/based"
		}
		q.check(t, "the function alone", way{function.address, function.address, seen, seen}, q.want)
	}
	through := way{called: s.edge, replica: function.address}
	if q.at == underFunction {
		through.prefix = "/function/" + to
	}
	if to == "based" {
		through.seen = "/function/based"
	}
	if q.from == "outside" {
		if s.outside == "" {
			t.Skip("this machine has no address but loopback: nobody can be outside")
		}
		through.called = s.outside
	}
	q.check(t, "through us", through, append(slices.Clone(q.want), q.ours...))
}

// way to a function.
type way struct {
	called, replica string // host:port
	prefix          string // of the paths that a caller uses
	seen            string // of the paths that the function sees
}

func (q request) check(t *testing.T, who string, w way, want []string) {
	t.Helper()
	got, err := w.ask(t, q.send, q.body)
	if err != nil {
		t.Errorf("%s: %v; before that came:\n%s", who, err, strings.Join(got, "\n"))
		return
	}
	names := strings.NewReplacer("{called}", w.called, "{replica}", w.replica, "{prefix}", w.prefix, "{seen}", w.seen)
	for _, line := range want {
		line = names.Replace(line)
		start, unwanted := strings.CutPrefix(line, "no ")
		has := slices.ContainsFunc(got, func(l string) bool { return l == line || strings.Contains(line, "*") && matches(l, line) })
		if unwanted {
			has = !slices.ContainsFunc(got, func(l string) bool { return strings.HasPrefix(l, start) })
		}
		if !has {
			t.Errorf("%s: %.200q is not so in the answer:\n%.2000s", who, line, strings.Join(got, "\n"))
			return
		}
	}
}

// matches says whether the parts of the pattern between its stars stand in the line, in their order.
func matches(line, pattern string) bool {
	for i, part := range strings.Split(pattern, "*") {
		at := strings.Index(line, part)
		if at < 0 || i == 0 && at != 0 {
			return false
		}
		line = line[at+len(part):]
	}
	return true
}

// ask sends the request as it is, so that no client mends it, and gives the answer in the lines of the table.
func (w way) ask(t *testing.T, send, body string) ([]string, error) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", w.called, 30*time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	head, fields, _ := strings.Cut(send, "\n")
	method, target, _ := strings.Cut(head, " ")
	target, version, _ := strings.Cut(target, " ")
	if version == "" {
		version = "HTTP/1.1"
	}
	if fields != "" {
		fields += "\n"
	}
	if !strings.Contains("\n"+fields, "\nHost: ") {
		fields += "Host: " + w.called + "\n"
	}
	if body != "" {
		fields += fmt.Sprintf("Content-Length: %d\n", len(body))
	}
	written := make(chan error, 1)
	go func() {
		_, err := io.WriteString(conn, method+" "+w.prefix+target+" "+version+"\r\n"+strings.ReplaceAll(fields, "\n", "\r\n")+"\r\n"+body)
		written <- err
	}()
	lines, err := w.answer(conn, method, target)
	if err != nil {
		_ = conn.Close()
		return lines, fmt.Errorf("%w (writing: %v)", err, <-written) //nolint:errorlint // nobody asks for its kind
	}
	return lines, nil
}

func (w way) answer(conn net.Conn, method, target string) (lines []string, err error) {
	in := bufio.NewReader(conn)
	var answer *http.Response
	for answer == nil || answer.StatusCode < 200 && answer.StatusCode != http.StatusSwitchingProtocols {
		if answer, err = http.ReadResponse(in, &http.Request{Method: method}); err != nil {
			return lines, fmt.Errorf("reading the answer: %w", err)
		}
		lines = append(lines, fmt.Sprint("< ", answer.StatusCode))
	}
	defer answer.Body.Close()
	for name, values := range answer.Header {
		for _, v := range values {
			lines = append(lines, "< "+name+": "+v)
		}
	}
	if to, err := url.Parse(answer.Header.Get("Location")); err == nil && to.String() != "" {
		base := &url.URL{Scheme: "http", Host: w.called, Path: w.prefix + target}
		lines = append(lines, "< leads to "+base.ResolveReference(to).String())
	}
	if answer.StatusCode == http.StatusSwitchingProtocols {
		if answer.Header.Get("Sec-Websocket-Accept") != "" {
			return lines, nil // it speaks in frames: see the browser
		}
		if _, err := io.WriteString(conn, "hello\n"); err != nil {
			return lines, err
		}
		back, err := in.ReadString('\n')
		return append(lines, "= "+strings.TrimSpace(back)), err
	}
	text, err := io.ReadAll(answer.Body)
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
