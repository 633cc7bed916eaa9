package storedrequest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A redirect that only adds or removes a trailing slash is followed once, with method and body. For any other
// redirect, the location is reported.
func TestOnlyTrailingSlashRedirectsAreFollowed(t *testing.T) {
	t.Parallel()
	privateRule := function.PathRule{Path: "/admin/x/", Visibility: function.Private}
	keepPrefixSpec := &function.Specification{KeepPrefix: true}
	customHostSpec := &function.Specification{Hosts: []string{"shop.example.com"}}
	var status int
	var location string // REPLICA stands for the address of the function
	var receivedRequests []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		receivedRequests = append(receivedRequests, r.Method+" "+r.RequestURI+" "+string(body))
		if len(receivedRequests) == 1 {
			w.Header().Set("Location", strings.ReplaceAll(location, "REPLICA", r.Host))
			w.WriteHeader(status)
		}
	}))
	defer server.Close()
	transport := newTestTransport(t)
	for name, c := range map[string]struct {
		spec             *function.Specification // nil means no annotations
		path             string                  // with its query
		status           int                     // 0 means 308
		location         string
		wantSecondTarget string // target of the second request; empty if there is none
		wantRedirect     string // expected Response.Redirect
	}{
		"adds a slash":           {path: "/hook", location: "/hook/", wantSecondTarget: "/hook/"},
		"removes a slash":        {path: "/hook/", location: "/hook", wantSecondTarget: "/hook"},
		"301":                    {path: "/hook", status: 301, location: "/hook/", wantSecondTarget: "/hook/"},
		"302":                    {path: "/hook", status: 302, location: "/hook/", wantRedirect: "/hook/"},
		"303":                    {path: "/hook", status: 303, location: "/hook/", wantRedirect: "/hook/"},
		"307":                    {path: "/hook", status: 307, location: "/hook/", wantSecondTarget: "/hook/"},
		"300 is not followed":    {path: "/hook", status: 300, location: "/hook/", wantRedirect: "/hook/"},
		"with the query":         {path: "/hook?a=%20b&c", location: "/hook/?a=+b&c", wantSecondTarget: "/hook/?a=%20b&c"},
		"with an empty query":    {path: "/hook?", location: "/hook/", wantSecondTarget: "/hook/?"},
		"without the query":      {path: "/hook?a=1", location: "/hook/", wantRedirect: "/hook/"},
		"with another query":     {path: "/hook?a=1", location: "/hook/?a=2", wantRedirect: "/hook/"},
		"relative":               {path: "/a/hook", location: "hook/", wantSecondTarget: "/a/hook/"},
		"escaped in another way": {path: "/caf%c3%a9%2F1", location: "/caf%C3%A9%2f1/", wantSecondTarget: "/caf%c3%a9%2F1/"},
		"to the replica address": {path: "/hook", location: "http://REPLICA/hook/", wantSecondTarget: "/hook/"},
		"to the public host name": {
			path: "/hook", location: "https://EDGE.example:443/hook/", wantSecondTarget: "/hook/",
		},
		"with X-Forwarded-Prefix": {
			path: "/hook", location: "http://edge.example/function/f/hook/", wantSecondTarget: "/hook/",
		},
		"with KeepPrefix": {
			spec: keepPrefixSpec, path: "/hook", location: "/function/f/hook/", wantSecondTarget: "/function/f/hook/",
		},
		"with a custom host": {
			spec: customHostSpec, path: "/hook", location: "https://shop.example.com/hook/", wantSecondTarget: "/hook/",
		},
		"from the root path": {path: "/", location: "/function/f", wantRedirect: "/function/f"},
		"to the same path":   {path: "/hook", location: "/hook", wantRedirect: "/hook"},
		"to HTTPS": {
			spec: customHostSpec, path: "/hook", location: "https://shop.example.com/hook",
			wantRedirect: "https://shop.example.com/hook",
		},
		"to HTTPS on the replica": {path: "/hook", location: "https://REPLICA/hook", wantRedirect: "https://…/hook"},
		"to a login":              {path: "/hook", status: 302, location: "/login?next=/hook&secret=1", wantRedirect: "/login"},
		"to another host": {
			path: "/hook", location: "https://me:secret@sso.example/hook/", wantRedirect: "https://sso.example/hook/",
		},
		"to a file": {path: "/hook", location: "file://REPLICA/hook/", wantRedirect: "file://REPLICA/hook/"},
		"to a path with the same visibility": {
			spec: &function.Specification{
				PathsStartWithVisibility: []function.PathRule{{Path: "/admin/x", Visibility: function.Public}, privateRule},
				DefaultVisibility:        function.Private,
			},
			path: "/admin/x/", location: "/admin/x", wantSecondTarget: "/admin/x",
		},
		"from a public path to a private one": {
			spec: &function.Specification{
				DefaultVisibility:        function.Private,
				PathsStartWithVisibility: []function.PathRule{{Path: "/docs/", Visibility: function.Public}},
			},
			path: "/docs/", location: "/docs", wantRedirect: "/docs",
		},
		"no location":      {path: "/hook", status: 304},
		"invalid location": {path: "/hook", location: "http://[/hook/"},
		"long location": {
			path: "/hook", location: "/" + strings.Repeat("x", 200),
			wantRedirect: "/" + strings.Repeat("x", maxDisplayedLocationBytes-1) + "…",
		},
	} {
		receivedRequests = nil
		status = c.status
		location = c.location
		if status == 0 {
			status = http.StatusPermanentRedirect
		}
		address := server.Listener.Addr().String()
		target := targetAt(address)
		if c.spec != nil {
			target.Spec = c.spec
		}
		path, query, _ := strings.Cut(c.path, "?")
		if strings.HasSuffix(c.path, "?") {
			path = c.path // as NewStoredRequest stores it
		}
		host, prefix := "edge.example", "/function/f"
		if c.spec == customHostSpec {
			host = customHostSpec.Hosts[0]
			prefix = "/"
		}
		resp, err := transport.SendEvent(t.Context(), target, &wire.StoredRequest{
			Method: "PUT",
			Path:   path,
			Query:  query,
			Body:   []byte("body"),
			Headers: []*wire.Header{
				{Name: "Host", Values: []string{host}}, {Name: "X-Forwarded-Host", Values: []string{host}},
				{Name: "X-Forwarded-Prefix", Values: []string{prefix}},
			},
		}, nil)
		if err != nil {
			t.Errorf("%s: SendEvent(%q): %v", name, c.path, err)
			continue
		}
		wantStatus, wantRequests, wantRedirect := status, 1, strings.ReplaceAll(c.wantRedirect, "REPLICA", address)
		if c.wantSecondTarget != "" {
			wantStatus = http.StatusOK
			wantRequests = 2
		}
		if resp.Status != wantStatus || resp.Redirect != wantRedirect || len(receivedRequests) != wantRequests ||
			receivedRequests[wantRequests-1] != "PUT "+c.wantSecondTarget+" body" && c.wantSecondTarget != "" {
			t.Errorf("%s: status %d, redirected to %q, the function got %q", name, resp.Status, resp.Redirect, receivedRequests)
		}
	}
}

func TestRedirectLoopIsFollowedOnlyOnce(t *testing.T) {
	t.Parallel()
	calls := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		w.Header().Set("Location", toggleTrailingSlash(r.URL.Path))
		w.WriteHeader(http.StatusMovedPermanently)
	}))
	defer server.Close()
	resp, err := newTestTransport(t).SendEvent(t.Context(), targetAt(server.Listener.Addr().String()),
		&wire.StoredRequest{Method: "GET", Path: "/a"}, nil)
	if err != nil || calls != 2 || resp.Status != http.StatusMovedPermanently || resp.Redirect != "/a" {
		t.Errorf("%d calls, %+v, %v", calls, resp, err)
	}
}
