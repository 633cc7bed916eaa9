package message

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Redirects that only add or take a slash at the end are followed once, with method and body. Of the others it is told
// where they point.
func TestRedirects(t *testing.T) {
	t.Parallel()
	hidden := function.PathRule{Path: "/admin/x/", Visibility: function.Private}
	kept := &function.Specification{KeepPrefix: true}
	own := &function.Specification{Hosts: []string{"shop.example.com"}}
	var status int
	var location string // REPLICA stands for the address of the function
	var seen []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		seen = append(seen, r.Method+" "+r.RequestURI+" "+string(body))
		if len(seen) == 1 {
			w.Header().Set("Location", strings.ReplaceAll(location, "REPLICA", r.Host))
			w.WriteHeader(status)
		}
	}))
	defer server.Close()
	transport := through(t)
	for name, c := range map[string]struct {
		spec     *function.Specification // nil: one without annotations
		path     string                  // with its query
		status   int                     // 0: 308
		location string
		sent     string // where the request went the second time; empty: nowhere
		told     string
	}{
		"adds a slash":           {path: "/hook", location: "/hook/", sent: "/hook/"},
		"takes a slash":          {path: "/hook/", location: "/hook", sent: "/hook"},
		"301":                    {path: "/hook", status: 301, location: "/hook/", sent: "/hook/"},
		"302":                    {path: "/hook", status: 302, location: "/hook/", told: "/hook/"},
		"303":                    {path: "/hook", status: 303, location: "/hook/", told: "/hook/"},
		"307":                    {path: "/hook", status: 307, location: "/hook/", sent: "/hook/"},
		"300 leaves a choice":    {path: "/hook", status: 300, location: "/hook/", told: "/hook/"},
		"with the query":         {path: "/hook?a=%20b&c", location: "/hook/?a=+b&c", sent: "/hook/?a=%20b&c"},
		"with an empty query":    {path: "/hook?", location: "/hook/", sent: "/hook/?"},
		"without the query":      {path: "/hook?a=1", location: "/hook/", told: "/hook/"},
		"with another query":     {path: "/hook?a=1", location: "/hook/?a=2", told: "/hook/"},
		"relative":               {path: "/a/hook", location: "hook/", sent: "/a/hook/"},
		"escaped in another way": {path: "/caf%c3%a9%2F1", location: "/caf%C3%A9%2f1/", sent: "/caf%c3%a9%2F1/"},
		"by its own address":     {path: "/hook", location: "http://REPLICA/hook/", sent: "/hook/"},
		"by the name that the caller has": {
			path: "/hook", location: "https://EDGE.example:443/hook/", sent: "/hook/",
		},
		"with the prefix that it was told": {path: "/hook", location: "http://edge.example/function/f/hook/", sent: "/hook/"},
		"with the prefix that it is sent":  {spec: kept, path: "/hook", location: "/function/f/hook/", sent: "/function/f/hook/"},
		"under a name of its own":          {spec: own, path: "/hook", location: "https://shop.example.com/hook/", sent: "/hook/"},
		"of its first page":                {path: "/", location: "/function/f", told: "/function/f"},
		"to the same place":                {path: "/hook", location: "/hook", told: "/hook"},
		"to a login":                       {path: "/hook", status: 302, location: "/login?next=/hook&secret=1", told: "/login"},
		"to another host":                  {path: "/hook", location: "https://me:secret@sso.example/hook/", told: "https://sso.example/hook/"},
		"to a file":                        {path: "/hook", location: "file://REPLICA/hook/", told: "file://REPLICA/hook/"},
		"to a path that is private": {
			spec: &function.Specification{PathsStartWithVisibility: []function.PathRule{{Path: "/admin/x", Visibility: function.Public}, hidden}, DefaultVisibility: function.Private},
			path: "/admin/x/", location: "/admin/x", sent: "/admin/x",
		},
		"from a public path to a private one": {
			spec: &function.Specification{DefaultVisibility: function.Private, PathsStartWithVisibility: []function.PathRule{{Path: "/docs/", Visibility: function.Public}}},
			path: "/docs/", location: "/docs", told: "/docs",
		},
		"nowhere":  {path: "/hook", status: 304},
		"nonsense": {path: "/hook", location: "http://[/hook/"},
		"far":      {path: "/hook", location: "/" + strings.Repeat("x", 200), told: "/" + strings.Repeat("x", maxPlace-1) + "…"},
	} {
		seen, status, location = nil, c.status, c.location
		if status == 0 {
			status = http.StatusPermanentRedirect
		}
		address := server.Listener.Addr().String()
		to := at(address)
		if c.spec != nil {
			to.Spec = c.spec
		}
		path, query, _ := strings.Cut(c.path, "?")
		if strings.HasSuffix(c.path, "?") {
			path = c.path // as From stores it
		}
		host, prefix := "edge.example", "/function/f"
		if c.spec == own {
			host, prefix = own.Hosts[0], "/"
		}
		answer, err := transport.Send(t.Context(), to, &wire.StoredRequest{
			Method: "PUT", Path: path, Query: query, Body: []byte("body"), Headers: []*wire.Header{
				{Name: "Host", Values: []string{host}}, {Name: "X-Forwarded-Host", Values: []string{host}}, {Name: "X-Forwarded-Prefix", Values: []string{prefix}},
			},
		}, nil)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		want, times, told := status, 1, strings.ReplaceAll(c.told, "REPLICA", address)
		if c.sent != "" {
			want, times = http.StatusOK, 2
		}
		if answer.Status != want || answer.Redirect != told || len(seen) != times || seen[times-1] != "PUT "+c.sent+" body" && c.sent != "" {
			t.Errorf("%s: status %d, redirected to %q, the function got %q", name, answer.Status, answer.Redirect, seen)
		}
	}
}

func TestAFunctionThatWantsBothSlashesGetsTheRequestTwice(t *testing.T) {
	t.Parallel()
	calls := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		w.Header().Set("Location", otherSlash(r.URL.Path))
		w.WriteHeader(http.StatusMovedPermanently)
	}))
	defer server.Close()
	answer, err := through(t).Send(t.Context(), at(server.Listener.Addr().String()), &wire.StoredRequest{Method: "GET", Path: "/a"}, nil)
	if err != nil || calls != 2 || answer.Status != http.StatusMovedPermanently || answer.Redirect != "/a" {
		t.Errorf("%d calls, %+v, %v", calls, answer, err)
	}
}
