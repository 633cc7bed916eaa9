package validate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	validate "github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

var limits = validate.Limits{Header: 16 << 10, URI: 12 << 10}

func TestWhatIsRefused(t *testing.T) {
	t.Parallel()
	many := map[string][]string{"X": slices.Repeat([]string{"v"}, 101)}
	big := map[string][]string{"X": {strings.Repeat("v", 16<<10)}}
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
		{"get", "/function/fib/x", nil, 0}, // names of methods have a case, and this one is the function's to know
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
		{"GET", "/function/fib/../other", nil, 0}, // the rest is the function's business
		{"GET", "/function/fib/" + strings.Repeat("a", 8000), nil, 0},
		{"GET", "/function/fib/" + strings.Repeat("a", limits.URI), nil, 414},
		{"GET", "/function/fib?" + strings.Repeat("a", limits.URI), nil, 414},
		{"GET", "/function/fib", many, 431},
		{"GET", "/function/fib", big, 431},
		{"GET", "/async-function-callback/fib/1/success", nil, 405},
		{"GET", "/wake-function/fib", nil, 0},
		{"DELETE", "/wake-function/fib", nil, 405},
		{"POST", "/status-functions", nil, 405},
		{"GET", "/", nil, 0},
		{"POST", "/", nil, 405},
		{"GET", "/index.html", nil, 404},
	} {
		r, refused := validate.Check(validate.Head{Method: c.method, Target: c.target, Header: c.header}, limits)
		if refused.Status != c.status {
			t.Errorf("%s %.60q: %d %s, want %d", c.method, c.target, refused.Status, refused.Detail, c.status)
		}
		if refused.Status == 405 && len(refused.Allow) == 0 {
			t.Errorf("%s %s: 405 without Allow", c.method, c.target)
		}
		if refused.Status == 0 && r.Family == route.Unknown {
			t.Errorf("%s %s: accepted without a route", c.method, c.target)
		}
	}
}

func TestCrossOrigin(t *testing.T) {
	t.Parallel()
	ask := map[string][]string{
		"Origin": {"https://a.example"}, "Access-Control-Request-Method": {"PUT"}, "Access-Control-Request-Headers": {"x-one, x-two"},
	}
	const exposed = " Access-Control-Expose-Headers=SlimFaas-Element-Id, Retry-After, Preference-Applied, Server-Timing"
	plain := map[string][]string{"Origin": {"https://a.example"}}
	for _, c := range []struct {
		name, allow, method string
		header              map[string][]string
		want                string
		preflight           bool
	}{
		{"any origin", "*", "GET", plain, "Access-Control-Allow-Origin=*" + exposed, false},
		{
			"any preflight", "*", "OPTIONS", ask,
			"Access-Control-Allow-Origin=* Access-Control-Allow-Methods=PUT Access-Control-Allow-Headers=x-one, x-two", true,
		},
		{"plain OPTIONS is forwarded", "*", "OPTIONS", plain, "Access-Control-Allow-Origin=*" + exposed, false},
		{"listed", "https://b.example, https://a.example/", "GET", plain, "Access-Control-Allow-Origin=https://a.example Vary=Origin" + exposed, false},
		{"not listed, but a kept answer depends on that", "https://b.example", "GET", plain, "Vary=Origin", false},
		{"not listed preflight is still ours", "https://b.example", "OPTIONS", ask, "", true},
		{"no origin", "*", "GET", nil, "", false},
		{"nobody", "", "OPTIONS", ask, "", true},
	} {
		headers, preflight := validate.NewCors(c.allow).Answer(c.method, c.header)
		var got []string
		for _, h := range headers {
			got = append(got, h.Name+"="+h.Value)
		}
		if strings.Join(got, " ") != c.want || preflight != c.preflight {
			t.Errorf("%s: %q preflight %v, want %q %v", c.name, got, preflight, c.want, c.preflight)
		}
	}
}

// An answer that an image got is shown to a script later, from the browser's cache.
func TestAnAnswerThatNoPageAskedForCanBeReadLater(t *testing.T) {
	t.Parallel()
	for allow, want := range map[string]string{
		"*":                 "map[Access-Control-Allow-Origin:[*]]",
		"https://a.example": "map[Vary:[Accept Origin]]",
		"":                  "map[]",
	} {
		answer := map[string][]string{}
		if strings.HasPrefix(allow, "https") {
			answer["Vary"] = []string{"Accept"}
		}
		validate.NewCors(allow).Unasked(answer)
		if got := fmt.Sprint(answer); got != want {
			t.Errorf("%q: %s, want %s", allow, got, want)
		}
	}
}

// FuzzCheck: whatever is let through is one the edge answers, by a method it takes there, for a name that can be a function's.
func FuzzCheck(f *testing.F) {
	for _, s := range [][4]string{
		{"GET", "/function/fib/a?b", "Upgrade", "websocket"}, {"POST", "http://user@h/async-function/f", "Host", "x"},
		{"CONNECT", "h:443", "", ""}, {"OPTIONS", "*", "", ""}, {"GET", "/function/%2e%2e/x", "Upgrade", "h2c"}, {"TRACE", "//", "X", "\x00"},
	} {
		f.Add(s[0], s[1], s[2], s[3], "")
	}
	f.Add("GET", "/a//../b", "X", "y", "own")
	f.Fuzz(func(t *testing.T, verb, target, name, value, own string) {
		if own != "" && !function.ValidName(own) { // the table has no such
			t.Skip()
		}
		header := map[string][]string{name: {value}}
		r, refused := validate.Check(validate.Head{Method: verb, Target: target, Header: header, Function: own}, limits)
		if refused.Status != 0 {
			if refused.Status < 400 || refused.Status > 499 || refused.Type == "" || refused.Detail == "" || (refused.Status == 405) != (refused.Allow != nil) {
				t.Errorf("%q %q: a refusal nobody can act on: %+v", verb, target, refused)
			}
			return
		}
		_, query, _ := strings.Cut(target, "?")
		switch {
		case !r.Family.Takes(verb) || verb == "TRACE" || verb == "CONNECT":
			t.Errorf("%q %q: %v does not take it", verb, target, r.Family)
		case len(target) > limits.URI || len(name)+len(value) > limits.Header:
			t.Errorf("%q %.80q: over the limits", verb, target)
		case strings.ContainsRune(target, 0):
			t.Errorf("%q %q: a NUL", verb, target)
		case r.Family.OfFunction() && (r.Name == "" || strings.Trim(r.Name, "abcdefghijklmnopqrstuvwxyz0123456789-._") != ""):
			t.Errorf("%q %q: a function named %q", verb, target, r.Name)
		case r.Query != query:
			t.Errorf("%q %q: query %q", verb, target, r.Query)
		}
	})
}
