package files

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
)

// writeTestSite creates a small site and returns its directory. It includes hidden files, links that lead out
// of the site and a pipe, none of which may be served. The forbidden files contain the secret "hunter2".
func writeTestSite(t *testing.T) string {
	t.Helper()
	parentDir := t.TempDir()
	dir := filepath.Join(parentDir, "site")
	for name, content := range map[string]string{
		"index.html": "<h1>home", "about.html": "<h1>about", "docs/index.html": "<h1>docs",
		"style.css": "a{}", "app.js": "1", "app.wasm": "\x00asm", "site.webmanifest": "{}", "logo.svg": "<svg/>",
		"list/a b.txt": "text", "list/.secret": "hunter2", ".env": "hunter2", ".git/config": "hunter2",
		".well-known/security.txt": "Contact", ".well-known/.key": "hunter2", "../outside": "hunter2",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, target := range map[string]string{
		"out": "../outside", "outAbsolute": filepath.Join(parentDir, "outside"), "outFolder": "..",
		"env": ".env", "git": ".git", "home": "index.html", "loop": "loop",
	} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestHandlerServesOnlyVisibleFiles(t *testing.T) {
	t.Parallel()
	dir := writeTestSite(t)
	site := Handler(dir)
	request := func(method, path string) (int, string, string) {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), method, "http://site/", nil)
		r.URL.Path = path
		site.ServeHTTP(w, r)
		return w.Code, w.Header().Get("Content-Type"), w.Body.String()
	}
	for _, c := range []struct {
		path        string
		status      int
		contentType string
		wantBody    string
	}{
		{"/", 200, "text/html; charset=utf-8", "<h1>home"},
		{"/home", 200, "text/html; charset=utf-8", "<h1>home"},
		{"/about", 200, "text/html; charset=utf-8", "<h1>about"},
		{"/index.html", 301, "", ""},
		{"/docs", 301, "", ""},
		{"/docs/", 200, "text/html; charset=utf-8", "<h1>docs"},
		{"/style.css", 200, "text/css; charset=utf-8", "a{}"},
		{"/app.js", 200, "text/javascript; charset=utf-8", "1"},
		{"/app.wasm", 200, "application/wasm", "\x00asm"},
		{"/logo.svg", 200, "image/svg+xml", "<svg/>"},
		{"/site.webmanifest", 200, "application/manifest+json", "{}"},
		{"/list/", 200, "text/html; charset=utf-8", `<a href="a%20b.txt">a b.txt</a>`},
		{"/list/a b.txt", 200, "text/plain; charset=utf-8", "text"},
		{"/.well-known/security.txt", 200, "text/plain; charset=utf-8", "Contact"},
		{"/absent", 404, "text/plain; charset=utf-8", ""},
		{"/-absent", 404, "text/plain; charset=utf-8", ""},
	} {
		status, contentType, body := request(http.MethodGet, c.path)
		if status != c.status {
			t.Errorf("GET %s: status = %d, want %d", c.path, status, c.status)
		}
		if contentType != c.contentType {
			t.Errorf("GET %s: Content-Type = %q, want %q", c.path, contentType, c.contentType)
		}
		if !strings.Contains(body, c.wantBody) {
			t.Errorf("GET %s: body = %q, want it to contain %q", c.path, body, c.wantBody)
		}
		if strings.Contains(body, "secret") {
			t.Errorf("GET %s: body = %q, want no %q in it", c.path, body, "secret")
		}
	}
	for _, path := range []string{
		"/.env", "/.git/config", "/.git/", "/list/.secret", "/.well-known/.key", "/.well-known-not/x", "/out",
		"/outAbsolute", "/outFolder/outside", "/outFolder/", "/env", "/git/config", "/../outside", "/loop", "/pipe",
		"/docs/../../outside", "/a\x00b", `/..\outside`, "//etc/passwd",
	} {
		status, _, body := request(http.MethodGet, path)
		if status != 404 {
			t.Errorf("GET %q: status = %d, want 404", path, status)
		}
		if strings.Contains(body, "hunter2") {
			t.Errorf("GET %q: body = %q, want nothing of a hidden file", path, body)
		}
	}
	if status, _, _ := request(http.MethodPost, "/"); status != 405 {
		t.Errorf("POST /: status = %d, want 405", status)
	}

	// Rebuild the site, now with a 404.html.
	if err := os.Rename(dir, dir+"-old"); err != nil {
		t.Fatal(err)
	}
	if status, _, _ := request(http.MethodGet, "/"); status != 404 {
		t.Errorf("without the folder: %d", status)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "404.html"), []byte("nothing here"), 0o600); err != nil {
		t.Fatal(err)
	}
	status, contentType, body := request(http.MethodGet, "/absent")
	if status != 404 || body != "nothing here" || contentType != "text/html; charset=utf-8" {
		t.Errorf("with a page for it: %d %s %q", status, contentType, body)
	}
}

func TestRedirectsEscapeNames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"C#", "100%", "a?b", "a b", "x:y", "é"} {
		if err := os.MkdirAll(filepath.Join(dir, "tags", name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name+".txt"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for target, want := range map[string]string{
		"/tags/C%23": "C%23/", "/tags/100%25": "100%25/", "/tags/a%3Fb?q=1": "a%3Fb/?q=1", "/tags/a%20b": "a%20b/",
		"/tags/x:y": "./x:y/", "/tags/%C3%A9": "%C3%A9/", "/C%23.txt/": "../C%23.txt", "/tags/C%23/": "", "/tags%2FC%23": "",
	} {
		w := httptest.NewRecorder()
		Handler(dir).ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
		if got := w.Header().Get("Location"); got != want {
			t.Errorf("Location for %s = %q, want %q", target, got, want)
		}
	}
}

func TestCommandServesUntilCanceled(t *testing.T) {
	t.Parallel()
	read, write := io.Pipe()
	root := cli.AsParentCommand(&cobra.Command{Use: "slimfaas", SilenceErrors: true, SilenceUsage: true})
	root.AddGroup(&cobra.Group{ID: cli.HelpGroupSystem})
	// New takes the environment. Port 0 selects a free port.
	root.AddCommand(New([]string{"PORT=0"}))
	root.SetArgs([]string{"files", writeTestSite(t)})
	root.SetOut(write)
	root.SetErr(new(bytes.Buffer))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- root.ExecuteContext(ctx) }()
	output := make([]byte, 200)
	n, err := read.Read(output)
	if err != nil {
		t.Fatal(err)
	}
	// The output starts with the server's URL.
	address, _, _ := strings.Cut(string(output[:n]), " ")
	resp, err := http.Get(address) // the server ends with the test
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "<h1>home" {
		t.Errorf("body of GET %s = %q, %v, want %q", address, body, err, "<h1>home")
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	root.SetArgs([]string{"files", "absent"})
	if err := root.ExecuteContext(t.Context()); err == nil {
		t.Error("a missing directory was served")
	}
}

func TestSPAServesIndexForDeepLinks(t *testing.T) {
	t.Parallel()
	site := newHandler(writeTestSite(t), true)
	for _, c := range []struct {
		path, accept, want string
		status             int
	}{
		{"/orders/42", "*/*", "<h1>home", 200},
		{"/list/", "*/*", "<h1>home", 200},
		{"/users/jane.doe", "text/html,*/*", "<h1>home", 200},
		{"/out", "text/html", "<h1>home", 200},
		{"/about", "text/html", "<h1>about", 200},
		{"/docs/", "text/html", "<h1>docs", 200},
		{"/style.css", "text/html", "a{}", 200},
		{"/missing.js", "*/*", "404", 404},
		{"/.env", "text/html", "404", 404},
		{"/.well-known/openid-configuration", "*/*", "404", 404},
	} {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, c.path, nil)
		r.Header.Set("Accept", c.accept)
		site.ServeHTTP(w, r)
		if w.Code != c.status || !strings.HasPrefix(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %q, want %d %q", c.path, w.Code, w.Body, c.status, c.want)
		}
	}
}
