package validate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

var limits = validate.Limits{MaxHeaderBytes: 16 << 10, MaxURIBytes: 12 << 10}

func TestCheck(t *testing.T) {
	t.Parallel()
	tooManyHeaders := map[string][]string{"X": slices.Repeat([]string{"v"}, 101)}
	oversizedHeader := map[string][]string{"X": {strings.Repeat("v", 16<<10)}}
	for _, c := range []struct {
		method, target string
		header         map[string][]string
		status         int
	}{
		{"GET", "/function/fib/a", nil, 0},
		{"PATCH", "/function/fib", nil, 0},
		{"HEAD", "/function/fib", nil, 0},
		{"OPTIONS", "/function/fib", nil, 0},
		{"TRACE", "/function/fib/x", nil, 405},
		{"get", "/function/fib/x", nil, 0}, // methods are case-sensitive; this is an extension method
		{"PROPFIND", "/function/fib/x", nil, 0},
		{"QUERY", "/async-function/fib/x", nil, 0},
		{"PURGE", "/publish-event/e", nil, 0},
		{"PROPFIND", "/status-functions", nil, 405},
		{"CONNECT", "/", nil, 405},
		{"CONNECT", "host:443", nil, 405},
		{"PRI", "*", nil, 405},
		{"OPTIONS", "*", nil, 405},
		{"TRACE", "/nowhere", nil, 404},
		{"GET", "/function/fi$b/x", nil, 404},
		{"GET", "/function/../x", nil, 404},
		{"GET", "/function/%2e%2e/x", nil, 404},
		{"GET", "/function/.fib/x", nil, 404},
		{"GET", "/function/fib%2fadmin", nil, 404},
		{"GET", "/function/fib%5cadmin", nil, 404},
		{"GET", "/function/fib\\admin", nil, 404},
		{"GET", "/function/fib%00", nil, 404},
		{"GET", "/function/fib\x00", nil, 400},
		{"GET", "/function/%252e/x", nil, 404},
		{"GET", "/function//fib", nil, 404},
		{"GET", "//function/fib", nil, 404},
		{"GET", "/function/" + strings.Repeat("a", 254), nil, 404},
		{"GET", "/function/fib/../other", nil, 0}, // the rest of the path is passed to the function
		{"GET", "/function/fib/" + strings.Repeat("a", 8000), nil, 0},
		{"GET", "/function/fib/" + strings.Repeat("a", limits.MaxURIBytes), nil, 414},
		{"GET", "/function/fib?" + strings.Repeat("a", limits.MaxURIBytes), nil, 414},
		{"GET", "/function/fib", tooManyHeaders, 431},
		{"GET", "/function/fib", oversizedHeader, 431},
		{"GET", "/async-function-callback/fib/1/success", nil, 405},
		{"POST", "/async-function-callback/f%ffb/1/success", nil, 404},
		{"GET", "/wake-function/fib", nil, 0},
		{"DELETE", "/wake-function/fib", nil, 405},
		{"POST", "/status-functions", nil, 405},
		{"GET", "/", nil, 0},
		{"POST", "/", nil, 405},
		{"GET", "/index.html", nil, 404},
	} {
		r, refusal := validate.Check(validate.Request{Method: c.method, Target: c.target, Header: c.header}, limits)
		if refusal.Status != c.status {
			t.Errorf("%s %.60q: %d %s, want %d", c.method, c.target, refusal.Status, refusal.Detail, c.status)
		}
		if refusal.Status == 405 && len(refusal.Allow) == 0 {
			t.Errorf("%s %s: 405 without Allow", c.method, c.target)
		}
		if refusal.Status == 0 && r.Family == route.Unknown {
			t.Errorf("%s %s: accepted without a route", c.method, c.target)
		}
	}
}

func TestCrossOrigin(t *testing.T) {
	t.Parallel()
	preflightHeader := map[string][]string{
		"Origin": {"https://a.example"}, "Access-Control-Request-Method": {"PUT"},
		"Access-Control-Request-Headers": {"x-one, x-two"},
	}
	const exposed = " Access-Control-Expose-Headers=SlimFaas-Element-Id, Retry-After, Preference-Applied, Server-Timing"
	simpleHeader := map[string][]string{"Origin": {"https://a.example"}}
	for _, c := range []struct {
		name, allow, method string
		header              map[string][]string
		want                string
		preflight           bool
	}{
		{"any origin", "*", "GET", simpleHeader, "Access-Control-Allow-Origin=*" + exposed, false},
		{
			"any preflight", "*", "OPTIONS", preflightHeader,
			"Access-Control-Allow-Origin=* Access-Control-Allow-Methods=PUT Access-Control-Allow-Headers=x-one, x-two", true,
		},
		{"plain OPTIONS is forwarded", "*", "OPTIONS", simpleHeader, "Access-Control-Allow-Origin=*" + exposed, false},
		{"listed origin", "https://b.example, https://a.example/",
			"GET", simpleHeader, "Access-Control-Allow-Origin=https://a.example Vary=Origin" + exposed, false},
		{"not listed, but caches must vary by origin", "https://b.example", "GET", simpleHeader, "Vary=Origin", false},
		{"an unlisted preflight is still a preflight", "https://b.example", "OPTIONS", preflightHeader, "", true},
		{"no origin", "*", "GET", nil, "", false},
		{"empty policy allows no origin", "", "OPTIONS", preflightHeader, "", true},
	} {
		headers, preflight := validate.NewCors(c.allow).ResponseHeaders(c.method, c.header)
		var got []string
		for _, h := range headers {
			got = append(got, h.Name+"="+h.Value)
		}
		if strings.Join(got, " ") != c.want || preflight != c.preflight {
			t.Errorf("%s: %q preflight %v, want %q %v", c.name, got, preflight, c.want, c.preflight)
		}
	}
}

// A browser may cache the response to an image request, which has no Origin, and reuse it for a cross-origin
// script request. That response therefore needs CORS headers too.
func TestAddHeadersForCaches(t *testing.T) {
	t.Parallel()
	for allow, want := range map[string]string{
		"*":                 "map[Access-Control-Allow-Origin:[*]]",
		"https://a.example": "map[Vary:[Accept Origin]]",
		"":                  "map[]",
	} {
		header := map[string][]string{}
		if strings.HasPrefix(allow, "https") {
			header["Vary"] = []string{"Accept"}
		}
		validate.NewCors(allow).AddHeadersForCaches(header, nil)
		if got := fmt.Sprint(header); got != want {
			t.Errorf("%q: %s, want %s", allow, got, want)
		}
	}
}

// FuzzCheck checks that every accepted request has a known route, an allowed method and a function name that is valid
// in lower case. The names of workers are case-insensitive.
func FuzzCheck(f *testing.F) {
	for _, s := range [][4]string{
		{"GET", "/function/fib/a?b", "Upgrade", "websocket"}, {"POST", "http://user@h/async-function/f", "Host", "x"},
		{"CONNECT", "h:443", "", ""}, {"OPTIONS", "*", "", ""}, {"GET", "/function/%2e%2e/x", "Upgrade", "h2c"},
		{"TRACE", "//", "X", "\x00"}, {"GET", "/function/Worker", "", ""},
	} {
		f.Add(s[0], s[1], s[2], s[3], "")
	}
	f.Add("GET", "/a//../b", "X", "y", "own")
	f.Fuzz(func(t *testing.T, method, target, name, value, hostFunction string) {
		if hostFunction != "" && !function.ValidName(hostFunction) { // the function table has only valid names
			t.Skip("invalid function name")
		}
		header := map[string][]string{name: {value}}
		r, refusal := validate.Check(validate.Request{
			Method:       method,
			Target:       target,
			Header:       header,
			HostFunction: hostFunction,
		}, limits)
		if refusal.Status != 0 {
			if refusal.Status < 400 || refusal.Status > 499 || refusal.Type == "" || refusal.Detail == "" ||
				(refusal.Status == 405) != (refusal.Allow != nil) {
				t.Errorf("%q %q: incomplete refusal: %+v", method, target, refusal)
			}
			return
		}
		_, query, _ := strings.Cut(target, "?")
		switch {
		case !r.Family.AllowsMethod(method) || method == "TRACE" || method == "CONNECT":
			t.Errorf("%q %q: %v does not allow the method", method, target, r.Family)
		case len(target) > limits.MaxURIBytes || len(name)+len(value) > limits.MaxHeaderBytes:
			t.Errorf("%q %.80q: over the limits", method, target)
		case strings.ContainsRune(target, 0):
			t.Errorf("%q %q: a NUL", method, target)
		case r.Family.CallsFunction() &&
			(r.Name == "" || strings.Trim(strings.ToLower(r.Name), "abcdefghijklmnopqrstuvwxyz0123456789-._") != ""):
			t.Errorf("%q %q: a function named %q", method, target, r.Name)
		case r.Query != query:
			t.Errorf("%q %q: Query = %q, want %q", method, target, r.Query, query)
		}
	})
}
