package header_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	head "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/function"
)

// sent is what Fields gives, a line each, sorted.
func sent(r head.Request) string {
	var lines []string
	r.Fields(func(name, value string) { lines = append(lines, name+": "+value) })
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestWhatAFunctionIsSent(t *testing.T) {
	t.Parallel()
	header := head.Header{
		"Accept": {"a", "b"}, "Connection": {"keep-alive, X-Hop"}, "X-Hop": {"1"}, "Keep-Alive": {"5"}, "Http2-Settings": {"AAAA"}, "Upgrade": {"x"},
		"Slimfaas-Try-Number": {"7"}, "X-Slimfaas-Job": {"j"}, "Slimfaas_element_id": {"forged"}, "X_slimfaas_job": {"forged"},
		"X-Forwarded-For": {"10.0.0.1", "10.0.0.2"}, "X_forwarded_for": {"127.0.0.1"}, "X-Forwarded-Host": {"shop.example"},
		"X-Forwarded-Proto": {"https"}, "X-Forwarded-Prefix": {"/shop/"}, "Forwarded": {"for=10.0.0.1"},
		"X-Forwarded-Port": {"666"}, "X-Forwarded-Ssl": {"on"}, "X-Real-Ip": {"10.0.0.1"}, "X_real_ip": {"10.0.0.1"}, "X-Really": {"1"}, "My_field": {"1"},
	}
	request := head.Request{Header: header, Host: "edge:80", Peer: "203.0.113.9", Prefix: "/function/f"}
	if got, want := sent(request), `Accept: a
Accept: b
My_field: 1
X-Forwarded-For: 203.0.113.9
X-Forwarded-Host: edge:80
X-Forwarded-Prefix: /function/f
X-Forwarded-Proto: http
X-Really: 1`; got != want {
		t.Errorf("of a stranger:\n%s", got)
	}
	request.Proxied = true
	if got, want := sent(request), `Accept: a
Accept: b
Forwarded: for=10.0.0.1
My_field: 1
X-Forwarded-For: 10.0.0.1, 10.0.0.2, 203.0.113.9
X-Forwarded-Host: shop.example
X-Forwarded-Port: 666
X-Forwarded-Prefix: /shop/function/f
X-Forwarded-Proto: https
X-Forwarded-Ssl: on
X-Real-Ip: 10.0.0.1
X-Really: 1`; got != want {
		t.Errorf("of a trusted proxy:\n%s", got)
	}
}

func TestPrefixesOfProxiesComeFirst(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"", "/", "/"}, {"", "/function/f", "/function/f"}, {"/shop/", "/", "/shop"},
		{"/shop", "/function/f", "/shop/function/f"}, {"/shop", "", "/shop"}, {"", "", ""},
	} {
		if got := head.JoinPrefix(c[0], c[1]); got != c[2] {
			t.Errorf("%q behind %q: %q, want %q", c[1], c[0], got, c[2])
		}
	}
}

func TestHostAndPathAsTheFunctionSeesThem(t *testing.T) {
	t.Parallel()
	own := &function.Specification{Hosts: []string{"app.example.com"}}
	for _, c := range []struct {
		spec        *function.Specification
		asked, want string
	}{
		{own, "App.example.com:8443", "App.example.com:8443"},
		{own, "edge:30021", "10.1.1.1:80"},
		{own, "", "10.1.1.1:80"},
		{&function.Specification{}, "edge:30021", "10.1.1.1:80"},
		{&function.Specification{PreserveHost: true}, "edge:30021", "edge:30021"},
	} {
		if got := head.Host(c.spec, c.asked, "10.1.1.1:80"); got != c.want {
			t.Errorf("called %q: it sees %q, want %q", c.asked, got, c.want)
		}
	}
	for _, c := range []struct {
		keep               bool
		prefix, path, told string
	}{
		{false, "/function/f", "/x", "/function/f"},
		{true, "/function/f", "/function/f/x", ""},
		{true, "/function/f.team", "/function/f/x", ""},
		{true, head.Root, "/x", head.Root},
		{true, "", "/function/f/x", ""}, // an event
	} {
		path, told := head.Seen(&function.Specification{KeepPrefix: c.keep}, "f", c.prefix, "/x")
		if path != c.path || told != c.told {
			t.Errorf("%+v: it sees %s and is told %q", c, path, told)
		}
	}
}

func TestUpgradesThatAreOffered(t *testing.T) {
	t.Parallel()
	for offered, want := range map[string]string{
		"websocket": "websocket", "h2c": "", "websocket, h2c": "websocket", "H2C,WebSocket": "WebSocket", "TLS/1.0, HTTP/2.0": "",
		"SPDY/3.1": "SPDY/3.1", "tcp": "tcp", "tailscale-control-protocol": "tailscale-control-protocol", "": "", " , ": "", "HTTP/1.1|websocket": "websocket",
	} {
		if got := strings.Join(head.Upgrades(strings.Split(offered, "|")), ","); got != want {
			t.Errorf("%q: %q goes on, want %q", offered, got, want)
		}
	}
}

func TestPlacesInAnswersAreTheCallers(t *testing.T) {
	t.Parallel()
	prefixed := head.Place{Replica: "10.1.1.1:80", Host: "edge:30021", Prefix: "/function/f"}
	fixed, own, behind := prefixed, prefixed, prefixed
	fixed.FixPaths = true
	own.Prefix, own.Host = "", "app.example.com"
	behind.ProxyPrefix, behind.FixPaths = "/shop", true
	for _, c := range []struct {
		name       string
		place      head.Place
		said, want string
	}{
		{"its own address", prefixed, "http://10.1.1.1:80/docs/?a=1#b", "/function/f/docs/?a=1#b"},
		{"its own address alone", prefixed, "http://10.1.1.1:80", "/function/f/"},
		{"its own address, with the prefix it was told", prefixed, "http://10.1.1.1:80/function/f/docs", "/function/f/docs"},
		{"its own address by its own name", own, "http://10.1.1.1:80/docs", "/docs"},
		{"a double slash would be a host", own, "http://10.1.1.1:80//evil.example/x", "/evil.example/x"},
		{"behind a proxy's path", behind, "http://10.1.1.1:80/docs", "/shop/function/f/docs"},
		{"a path is the site's", prefixed, "/login", "/login"},
		{"another host", prefixed, "https://login.example/x", "https://login.example/x"},
		{"another port", prefixed, "http://10.1.1.1:8080/x", "http://10.1.1.1:8080/x"},
		{"relative", fixed, "next?page=2", "next?page=2"},
		{"a path, fixed", fixed, "/login?next=/", "/function/f/login?next=/"},
		{"the root, fixed", fixed, "/", "/function/f/"},
		{"fixed already", fixed, "/function/f/login", "/function/f/login"},
		{"of a longer name", fixed, "/function/fib", "/function/f/function/fib"},
		{"the caller's host, fixed", fixed, "http://edge:30021/login", "http://edge:30021/function/f/login"},
		{"the caller's host", prefixed, "http://edge:30021/login", "http://edge:30021/login"},
		{"another host, fixed", fixed, "http://login.example/x", "http://login.example/x"},
		{"nonsense", fixed, "http://", "http://"},
	} {
		answer := head.Header{"Location": {c.said}, "Refresh": {"5; URL=" + c.said}}
		c.place.Correct(answer)
		if got := answer["Location"][0]; got != c.want {
			t.Errorf("%s: %s became %s, want %s", c.name, c.said, got, c.want)
		}
		if got := answer["Refresh"][0]; !strings.HasSuffix(got, "="+c.want) {
			t.Errorf("%s: Refresh became %s", c.name, got)
		}
	}
	cookies := []string{"a=1; Path=/; HttpOnly", "b=2; path=/admin", "c=3", "d=4; Path=/function/f/x", "path=/", "__Host-e=5; Secure; Path=/"}
	answer := head.Header{"Set-Cookie": cookies}
	prefixed.Correct(answer)
	if !slices.Equal(answer["Set-Cookie"], cookies) {
		t.Errorf("cookies were changed: %q", answer["Set-Cookie"])
	}
	fixed.Correct(answer)
	if want := []string{"a=1; Path=/function/f; HttpOnly", "b=2; Path=/function/f/admin", "c=3", "d=4; Path=/function/f/x", "path=/", "__Host-e=5; Secure; Path=/"}; !slices.Equal(answer["Set-Cookie"], want) {
		t.Errorf("fixed cookies are %q", answer["Set-Cookie"])
	}
}

// One visit to a page of a function could hand the whole origin to it, for good.
func TestAFunctionDoesNotSpeakForTheOriginThatItShares(t *testing.T) {
	t.Parallel()
	for shared, left := range map[bool]int{true: 1, false: 7} {
		answer := head.Header{
			"Service-Worker-Allowed": {"/"}, "Clear-Site-Data": {"*"}, "Strict-Transport-Security": {"max-age=1"}, "X": {"1"},
			"Alt-Svc": {`h2=":8443"`}, "Nel": {`{"report_to":"all","max_age":1}`}, "Report-To": {`{"group":"all","endpoints":[{"url":"https://x"}]}`},
		}
		place := head.Place{SharedOrigin: shared}
		place.Correct(answer)
		if len(answer) != left {
			t.Errorf("shared %v: %v", shared, answer)
		}
	}
}

func TestOneSpeaksForTheAnswerToOtherOrigins(t *testing.T) {
	t.Parallel()
	const origin, credentials, expose = "Access-Control-Allow-Origin", "Access-Control-Allow-Credentials", "Access-Control-Expose-Headers"
	for name, c := range map[string]struct{ answer, ours, want head.Header }{
		"the function": {
			head.Header{origin: {"https://a"}, credentials: {"true"}}, head.Header{origin: {"*"}, expose: {"x"}}, head.Header{origin: {"https://a"}, credentials: {"true"}},
		},
		"the edge":       {head.Header{credentials: {"true"}, "X": {"1"}}, head.Header{origin: {"*"}}, head.Header{origin: {"*"}, "X": {"1"}}},
		"nobody allowed": {head.Header{credentials: {"true"}}, head.Header{}, head.Header{credentials: {"true"}}},
	} {
		head.ResolveCORS(c.answer, c.ours)
		both := maps.Clone(c.ours)
		maps.Copy(both, c.answer)
		if !maps.EqualFunc(both, c.want, slices.Equal) {
			t.Errorf("%s: %v, want %v", name, both, c.want)
		}
	}
}
