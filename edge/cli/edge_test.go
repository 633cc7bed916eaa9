package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
)

func TestNewEdgeParsesAddress(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"localhost:30021": "http://localhost:30021", "[::1]:5001/": "http://[::1]:5001",
		"faas.example:443": "https://faas.example:443", "https://faas.example:8443/a": "https://faas.example:8443/a",
		"faas.example": "", "30021": "", "ftp://faas.example:21": "", "localhost:port": "",
	} {
		got := ""
		if edge, err := cli.NewEdge(address, "", nil); err == nil {
			got = edge.URL()
		}
		if got != want {
			t.Errorf("%s is %q, want %q", address, got, want)
		}
	}
}

func TestLogsFallBackToFilesWhileTheQueueIsUnavailable(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/job/") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		http.NotFound(w, r)
	}))
	defer server.Close()
	edge, err := cli.NewEdge(server.URL, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()
	if err := edge.Logs(t.Context(), io.Discard, cli.Logs{Name: "styles"}); !cli.IsLogsUnavailable(err) {
		t.Errorf("got %v, want an error that allows the fallback", err)
	}
}
