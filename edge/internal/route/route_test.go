package route_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		target  string
		family  route.Family
		name    string
		subpath string
		query   string
	}{
		{"/function/fib", route.Function, "fib", "/", ""},
		{"/function/fib/", route.Function, "fib", "/", ""},
		{"/function/fib?", route.Function, "fib", "/", ""},
		{"/function/fib?a=b/", route.Function, "fib", "/", "a=b/"},
		{"/FUNCTION/fib/A/b/", route.Function, "fib", "/A/b/", ""},
		{"/function/fib//a//b", route.Function, "fib", "//a//b", ""},
		{"/function/fib/%2Fadmin%3F%25?x=%zz;y", route.Function, "fib", "/%2Fadmin%3F%25", "x=%zz;y"},
		{"/function/fib/../other", route.Function, "fib", "/../other", ""},
		{"/function/fib/../../other", route.Function, "fib", "/../../other", ""},
		{"/publish-event/news/a/../b..", route.PublishEvent, "news", "/a/../b..", ""},
		{"/publish-stream/..", route.PublishStream, "..", "/", ""},
		{"/publish-event/news/../../Async-Function/fib", route.Unknown, "", "", ""},
		{"/publish-event/news/../../function/fib", route.Unknown, "", "", ""},
		{"/publish-event/news/../../function/fib#/../../x", route.Unknown, "", "", ""},
		{"/publish-stream/news//.%2F%2e%2E/../function/fib", route.Unknown, "", "", ""},
		{"/data/sets/..%2F..%2Ffunction%2Ffib", route.Unknown, "", "", ""},
		{"/function/%66ib/x", route.Function, "fib", "/x", ""},
		{"/function/Fib/x", route.Function, "Fib", "/x", ""},
		{"/function/fib%2Fadmin", route.Function, "fib/admin", "/", ""}, // package validate rejects this name
		{"/function/fib%00/x", route.Unknown, "", "", ""},
		{"/function/", route.Unknown, "", "", ""},
		{"/function", route.Unknown, "", "", ""},
		{"/function//fib", route.Unknown, "", "", ""},
		{"//function/fib", route.Unknown, "", "", ""},
		{"/./function/fib", route.Unknown, "", "", ""},
		{"/functions/fib", route.Unknown, "", "", ""},
		{"/%66unction/fib", route.Unknown, "", "", ""},
		{"http://u:p@other:80/function/fib/x?q=1", route.Function, "fib", "/x", "q=1"},
		{"http://other", route.Home, "", "", ""},
		{"/", route.Home, "", "", ""},
		{"/?a", route.Home, "", "", "a"},
		{"//", route.Unknown, "", "", ""},
		{"/index.html", route.Unknown, "", "", ""},
		{"http://other?x", route.Home, "", "", "x"},
		{"a:b?next=http://other/function/fib", route.Unknown, "", "", ""},
		{"a:/b/http://other/function/fib", route.Unknown, "", "", ""},
		{"*", route.Unknown, "", "", ""},
		{"", route.Unknown, "", "", ""},
		{"host:443", route.Unknown, "", "", ""},
		{"/async-function/fib/a", route.AsyncFunction, "fib", "/a", ""},
		{"/async-function-callback/fib/0190/success", route.AsyncCallback, "fib", "", ""},
		{"/async-function-callback/fib/0190/success/", route.AsyncCallback, "fib", "", ""},
		{"/async-function-callback/fib/0190", route.Unknown, "", "", ""},
		{"/async-function-callback/fib/0190/success/x", route.Unknown, "", "", ""},
		{"/async-function-callback/fib//success", route.Unknown, "", "", ""},
		{"/publish-event/my%20event/hello", route.PublishEvent, "my event", "/hello", ""},
		{"/wake-function/fib", route.WakeFunction, "fib", "", ""},
		{"/wake-function/fib/", route.WakeFunction, "fib", "", ""},
		{"/wake-function/fib/x", route.Unknown, "", "", ""},
		{"/wake-functions", route.WakeFunctions, "", "", ""},
		{"/wake-functions/", route.WakeFunctions, "", "", ""},
		{"/wake-functions/fib", route.Unknown, "", "", ""},
		{"/status-functions?level=detailed", route.StatusFunctions, "", "", "level=detailed"},
		{"/status-function/fib", route.StatusFunction, "fib", "", ""},
		{"/status-functions-stream", route.StatusStream, "", "", ""},
		{"/async-calls", route.AsyncCalls, "", "", ""},
		{"/Async-Calls/?function=f", route.AsyncCalls, "", "", "function=f"},
		{"/async-calls/0190", route.AsyncCall, "0190", "", ""},
		{"/async-calls/0190/", route.AsyncCall, "0190", "", ""},
		{"/async-calls/0190/Result", route.AsyncResult, "0190", "", ""},
		{"/async-calls/0190/other", route.Unknown, "", "", ""},
		{"/explain/fib", route.Explain, "fib", "", ""},
		{"/scale/fib", route.Scale, "fib", "", ""},
		{"/restart/fib", route.Restart, "fib", "", ""},
		{"/cluster", route.Cluster, "", "", ""},
		{"/Health", route.Health, "", "", ""},
		{"/health/", route.Unknown, "", "", ""},
		{"/READY?x", route.Ready, "", "", "x"},
		{"/metrics", route.Metrics, "", "", ""},
	} {
		got := route.Parse(c.target)
		if got.Family != c.family {
			t.Errorf("%s: family %v, want %v", c.target, got.Family, c.family)
			continue
		}
		if c.family == route.Unknown {
			continue
		}
		if got.Name != c.name || got.Subpath != c.subpath || got.Query != c.query {
			t.Errorf("%s: name %q rest %q query %q, want %q %q %q",
				c.target, got.Name, got.Subpath, got.Query, c.name, c.subpath, c.query)
		}
	}
	callback := route.Parse("/async-function-callback/fib/0190/SUCCESS")
	if len(callback.Params) != 2 || callback.Params[0] != "0190" || callback.Params[1] != "SUCCESS" {
		t.Errorf("callback parameters %v", callback.Params)
	}
	if !route.Parse("/function/fib?").HasQuery || route.Parse("/function/fib").HasQuery {
		t.Error("HasQuery does not reflect the question mark")
	}
}

// FuzzParse checks that Parse never panics, and that Subpath is a suffix of the original path.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"/function/fib/a?b", "http://x/function/f", "/async-calls/x/result", "//", "/function/%"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, target string) {
		r := route.Parse(target)
		if r.Family == route.Unknown {
			return
		}
		path, _, _ := strings.Cut(target, "?")
		if r.Subpath != "" && r.Subpath != "/" && !strings.HasSuffix(path, r.Subpath) {
			t.Fatalf("%q: rest %q is not what was sent", target, r.Subpath)
		}
	})
}

func TestParseForHost(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]route.Route{
		"/": {Family: route.Function, Name: "f", Subpath: "/", RoutedByHost: true},
		"/metrics?a=%2F": {
			Family: route.Function, Name: "f", Subpath: "/metrics", Query: "a=%2F", HasQuery: true, RoutedByHost: true,
		},
		"//function/other/x?": {
			Family: route.Function, Name: "f", Subpath: "//function/other/x", HasQuery: true, RoutedByHost: true,
		},
		"http://app.example.com/a/": {Family: route.Function, Name: "f", Subpath: "/a/", RoutedByHost: true},
		"x":                         {},
	} {
		if got := route.ParseForHost("f", target); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", target, got, want)
		}
	}
	if got, want := route.ParseForHost("f", "/").ForwardedPrefix(), "/"; got != want {
		t.Errorf("ForwardedPrefix() at a function's host = %q, want %q", got, want)
	}
	if got, want := route.Parse("/function/f/x").ForwardedPrefix(), "/function/f"; got != want {
		t.Errorf("ForwardedPrefix() of /function/f/x = %q, want %q", got, want)
	}

}
