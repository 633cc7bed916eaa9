package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wget is this program's own minimal implementation of the command, for the health checks in Compose files.
func TestWgetSupportsHealthCheckUsage(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			http.Error(w, "no", http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("OK"))
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "page")
	for line, want := range map[string]struct {
		code int
		out  string
	}{
		"--spider -q URL/health":                            {exitOK, ""},
		"--no-verbose --tries=1 --spider URL/health":        {exitOK, ""},
		"-q -T 5 -t 1 --spider URL/health":                  {exitOK, ""},
		"-qO- URL/health":                                   {exitOK, "OK"},
		"--quiet --output-document=" + file + " URL/health": {exitOK, ""},
		"--spider -q URL/broken":                            {exitServerError, ""},
		"--spider -q http://127.0.0.1:1/":                   {exitNetworkError, ""},
		"--mirror URL":                                      {exitUsageError, ""},
		"-q":                                                {exitUsageError, ""},
	} {
		var out, stderr bytes.Buffer
		args := strings.Fields(strings.ReplaceAll(line, "URL", server.URL))
		if code := wget(t.Context(), args, &out, &stderr); code != want.code || out.String() != want.out {
			t.Errorf("wget %s: code %d, %q; want %d, %q\n%s", line, code, out.String(), want.code, want.out, stderr.String())
		}
	}
	if page, err := os.ReadFile(file); string(page) != "OK" {
		t.Errorf("the file has %q, %v", page, err)
	}
}
