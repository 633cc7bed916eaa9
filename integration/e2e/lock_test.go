package e2e

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// lockProcess is a running `slimfaas lock`.
type lockProcess struct {
	t       *testing.T
	command *exec.Cmd
	stdin   io.WriteCloser
	stdout  *bufio.Reader
	stderr  bytes.Buffer
}

func startLock(t *testing.T, edgeURL, flags, script string) *lockProcess {
	t.Helper()
	args := append(append([]string{"lock"}, strings.Fields(flags)...), "--", "sh", "-c", script)
	r := &lockProcess{t: t, command: exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), args...)}
	r.command.Env, r.command.Stderr = append(os.Environ(), "SLIMFAAS_URL="+edgeURL), &r.stderr
	r.stdin, _ = r.command.StdinPipe()
	stdout, _ := r.command.StdoutPipe()
	r.stdout = bufio.NewReader(stdout)
	if err := r.command.Start(); err != nil {
		t.Fatal(err)
	}
	return r
}

// readLine waits for the script's next line of output.
func (r *lockProcess) readLine() string {
	r.t.Helper()
	line, err := r.stdout.ReadString('\n')
	if err != nil {
		_ = r.command.Wait()
		r.t.Fatalf("the script printed nothing: %v\n%s", err, &r.stderr)
	}
	return strings.TrimSpace(line)
}

// expectExit waits for the command, checks its exit status and that stderr contains message, and returns the
// rest of stdout.
func (r *lockProcess) expectExit(status int, message string) string {
	r.t.Helper()
	out, _ := io.ReadAll(r.stdout)
	_ = r.command.Wait()
	if got := r.command.ProcessState.ExitCode(); got != status || !strings.Contains(r.stderr.String(), message) {
		r.t.Errorf("status %d, want %d and %q:\n%s", got, status, message, &r.stderr)
	}
	return string(out)
}

// proxyTo returns the address of a proxy to the edge that lets intercept handle each request.
func proxyTo(t *testing.T, edgeURL string, intercept func(http.ResponseWriter, *http.Request, http.Handler)) string {
	t.Helper()
	target, err := url.Parse(edgeURL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { intercept(w, r, proxy) }))
	t.Cleanup(server.Close)
	return server.URL
}

func TestLockCommand(t *testing.T) {
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{Queues: 1})
	edgeURL := c.URL(0)
	lockETag := func(t *testing.T, name string) string {
		t.Helper()
		_, header, _, err := c.Send(0, http.MethodGet, "/data/sets/"+name, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return header.Get("ETag")
	}
	const ignoresSIGTERM = `(trap '' TERM; echo started; exec sleep 600) & wait` // a child that ignores SIGTERM

	t.Run("holders exclude each other and get increasing lock numbers", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		var runs []*lockProcess
		for range 5 {
			runs = append(runs, startLock(t, edgeURL, "queue",
				"cd "+dir+" && mkdir held && echo $SLIMFAAS_LOCK_NUMBER >>log && sleep 0.1 && rmdir held"))
		}
		for _, r := range runs {
			r.expectExit(0, "")
		}
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		lastNumber := uint64(0)
		for _, text := range strings.Fields(string(log)) {
			number, _ := strconv.ParseUint(text, 10, 64)
			if number <= lastNumber {
				t.Errorf("the numbers were %q", log)
			}
			lastNumber = number
		}
		if lastNumber == 0 || lockETag(t, "queue") != "" {
			t.Errorf("the last number is %d, or the lock was not released", lastNumber)
		}
	})

	t.Run("renewal survives lost responses and a competing caller", func(t *testing.T) {
		t.Parallel()
		var writeCount atomic.Int32
		lossyProxyURL := proxyTo(t, edgeURL, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method == http.MethodPost && writeCount.Add(1)%3 == 1 {
				next.ServeHTTP(httptest.NewRecorder(), r)
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			next.ServeHTTP(w, r)
		})
		holder := startLock(t, lossyProxyURL, "renewed --ttl 12s", "echo started; read line; exit 7")
		holder.readLine()
		if out := startLock(t, edgeURL, "renewed --wait 0", "echo ran").expectExit(75, "is held by"); out != "" {
			t.Errorf("the loser printed %q", out)
		}
		c.With(t).Eventually(time.Minute, "a renewal after a lost response", func() error {
			if writeCount.Load() < 6 {
				return io.ErrNoProgress
			}
			return nil
		})
		_ = holder.stdin.Close()
		holder.expectExit(7, "exit status 7")
		if lockETag(t, "renewed") != "" {
			t.Error("the lock was not released")
		}
	})

	t.Run("the command ends before an unrenewed lock expires", func(t *testing.T) {
		t.Parallel()
		var isDown atomic.Bool
		failingProxyURL := proxyTo(t, edgeURL, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if isDown.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			next.ServeHTTP(w, r)
		})
		dir := t.TempDir()
		holder := startLock(t, failingProxyURL, "cut --ttl 10s",
			"cd "+dir+"; exec 9>file; flock 9; trap 'echo terminated' TERM; "+ignoresSIGTERM)
		holder.readLine()
		waiterURL := proxyTo(t, edgeURL, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Query().Has("wait") { // renewals fail only once the second command is waiting for the lock
				isDown.Store(true)
			}
			next.ServeHTTP(w, r)
		})
		startLock(t, waiterURL, "cut", "flock -n "+dir+"/file true").expectExit(0, "waiting")
		if out := holder.expectExit(1, "could not be renewed"); out != "terminated\n" {
			t.Errorf("the command printed %q", out)
		}
	})

	t.Run("losing the lock stops the command and leaves the new lock intact", func(t *testing.T) {
		t.Parallel()
		holder := startLock(t, edgeURL, "replaced --ttl 9s", ignoresSIGTERM)
		holder.readLine()
		status, header, _, err := c.Send(0, http.MethodPost, "/data/sets/replaced", nil, []byte("other"))
		if err != nil || status != http.StatusOK {
			t.Fatalf("POST /data/sets/replaced = %d, %v, want 200", status, err)
		}
		holder.expectExit(1, "replaced")
		if lockETag(t, "replaced") != header.Get("ETag") {
			t.Error("the other holder's lock was changed")
		}
	})

	t.Run("signals reach the command", func(t *testing.T) {
		t.Parallel()
		holder := startLock(t, edgeURL, "signalled", "echo started; exec sleep 600")
		holder.readLine()
		_ = holder.command.Process.Signal(syscall.SIGTERM)
		holder.expectExit(128+int(syscall.SIGTERM), "")
		if lockETag(t, "signalled") != "" {
			t.Error("the lock was not released")
		}
		holder = startLock(t, edgeURL, "signalled", "read line; "+ignoresSIGTERM)
		c.With(t).Eventually(time.Minute, "the command and its watchdog run", func() error {
			out, _ := exec.CommandContext(t.Context(), "pgrep", "-P", strconv.Itoa(holder.command.Process.Pid)).Output()
			if len(strings.Fields(string(out))) < 2 {
				return io.ErrNoProgress
			}
			return nil
		})
		_ = holder.stdin.Close()
		holder.readLine()
		_ = holder.command.Process.Kill()
		holder.expectExit(-1, "")
	})
}
