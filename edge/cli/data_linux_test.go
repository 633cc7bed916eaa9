package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The edge stalls each transfer until the terminal has shown the expected progress.
func TestDataTransfersShowProgressOnTerminal(t *testing.T) {
	t.Parallel()
	screen, terminal := testkit.OpenPTY(t, 80)
	waitForScreen := func(text string) {
		_ = screen.SetReadDeadline(time.Now().Add(time.Minute)) // a pseudo-terminal supports deadlines
		var shown bytes.Buffer
		for !strings.Contains(shown.String(), text) {
			if _, err := io.CopyN(&shown, screen, 1); err != nil {
				t.Errorf("waiting for %q in %.200q: %v", text, shown.String(), err)
				return
			}
		}
	}
	half := bytes.Repeat([]byte("x"), 2000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			_, _ = io.Copy(io.Discard, r.Body)
			waitForScreen("Uploading copy  4 kB / 4 kB (100%)")
			return
		}
		w.Header().Set("Content-Length", "4000")
		_, _ = w.Write(half)
		_ = http.NewResponseController(w).Flush()
		waitForScreen("Downloading report  2 kB / 4 kB (50%)")
		_, _ = w.Write(half)
	}))
	defer server.Close()
	file, err := os.Create(filepath.Join(t.TempDir(), "report"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	connect := func(context.Context) (*cli.Edge, error) { return cli.NewEdge(server.URL, "", nil) }
	for _, args := range [][]string{{"data", "get", "report", "--file"}, {"data", "put", "copy", "@" + file.Name()}} {
		streams := program.Terminal{In: strings.NewReader(""), Out: file, Err: terminal}
		if err := cli.Run(t.Context(), cli.New("slimfaas", "", connect), args, streams); err != nil {
			t.Errorf("Run(%q) = %v, want nil", args, err)
		}
	}
}

func TestStoredContentCannotControlTheTerminal(t *testing.T) {
	t.Parallel()
	const content = "a\x1b]0;title\ab\x1b[2Jc."
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, content)
	}))
	defer server.Close()
	connect := func(context.Context) (*cli.Edge, error) { return cli.NewEdge(server.URL, "", nil) }
	for _, args := range [][]string{{"streams", "show", "orders", "1"}, {"data", "get", "report", "--file"}} {
		screen, terminal := testkit.OpenPTY(t, 80)
		var piped bytes.Buffer
		for _, out := range []io.Writer{terminal, &piped} {
			streams := program.Terminal{In: strings.NewReader(""), Out: out, Err: io.Discard}
			if err := cli.Run(t.Context(), cli.New("slimfaas", "", connect), args, streams); err != nil {
				t.Fatalf("Run(%q) with output to a %T = %v, want nil", args, out, err)
			}
		}
		_ = screen.SetReadDeadline(time.Now().Add(testkit.Deadline))
		shown, err := bufio.NewReader(screen).ReadString('.')
		if err != nil || shown != "abc." || piped.String() != content {
			t.Errorf("%v: the terminal got %q, and the pipe %q: %v", args, shown, piped.String(), err)
		}
	}
}
