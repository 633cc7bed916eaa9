package process

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestIsWrapper(t *testing.T) {
	t.Parallel()
	for want, commands := range map[bool][]string{
		true: {
			"/bin/sh|./start.sh", "/My Tools/bash|-c|x", "busybox|sh", "make", "go|run|.", "npm exec @a/b||",
			"node|/usr/bin/yarn|dev", "node|--no-warnings|.yarn/releases/yarn-4.5.0.cjs", "node|/lib/pnpm.cjs",
			"bun|run|dev", "deno|task|dev", "uv|run|celery", "python3.12|-m|pdm|run|web", "php|composer.phar|dev",
		},
		false: {
			"", "node", "node|server.js", "python3|/usr/bin/celery|worker", "python3|go.py", "postgres: checkpointer",
			"ruby|/bin/bundle|exec|puma", "bun|run|index.ts", "deno|run|main.ts", "dotnet|app.dll", "./shop",
		},
	} {
		for _, command := range commands {
			if isWrapper(strings.Split(command, "|")) != want {
				t.Errorf("%q: want %t", command, want)
			}
		}
	}
}

func TestIsContainerClient(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		"docker run -p 5432:5432 postgres":            true,
		"/usr/bin/podman run redis":                   true,
		"/usr/bin/python3 /usr/bin/docker-compose up": true,
		"python3 worker.py":                           false,
		"grep docker":                                 false,
		"":                                            false,
	} {
		if got := isContainerClient(strings.Fields(command)); got != want {
			t.Errorf("isContainerClient(%q) = %t, want %t", command, got, want)
		}
	}
}

// poolFiles are a worker with a pool process, and ways to launch it. The worker's argument says what it does on a
// signal: "drain" lets the pool process finish its task, "exit" abandons it, and "ignore" only waits for it.
var poolFiles = map[string]string{
	"pool.py": `import os, signal, sys, time
def log(event):
    with open('events', 'a') as f: f.write(event + '\n')
def in_child(number, _): log('child ' + signal.Signals(number).name); os._exit(1)
def in_parent(number, _):
    log('parent ' + signal.Signals(number).name)
    if sys.argv[1] == 'exit': os._exit(0)
    if sys.argv[1] == 'drain': open('stopping', 'w').close()
def handle(handler):
    for number in signal.SIGTERM, signal.SIGINT: signal.signal(number, handler)
handle(in_parent)
if os.fork() == 0:
    handle(in_child)
    print('pool is set', flush=True)
    while not os.path.exists('stopping'): time.sleep(0.02)
    time.sleep(0.2); log('task done'); os._exit(0)
while os.waitpid(-1, os.WNOHANG)[0] == 0: time.sleep(0.02)
`,
	"trap.sh":      "trap 'sleep 0.2 && echo cleaned up >>events; exit' TERM INT\npython3 pool.py drain\n",
	"Makefile":     "run:\n\tpython3 pool.py drain\n",
	"package.json": `{"scripts": {"start": "python3 pool.py drain"}}`,
	".npmrc":       "update-notifier=false\n",
	"main.go": `package main
import "syscall"
func main() { panic(syscall.Exec("/usr/bin/env", []string{"env", "python3", "pool.py", "drain"}, syscall.Environ())) }
`,
}

// stopPool starts spec among poolFiles, stops it, and returns the events.
func stopPool(t *testing.T, spec Spec) string {
	t.Helper()
	for _, program := range []string{"python3", spec.Argv[0]} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed: %v", program, err)
		}
	}
	spec.Name = "pool"
	spec.Dir = t.TempDir()
	for name, content := range poolFiles {
		if err := os.WriteFile(filepath.Join(spec.Dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if spec.Argv[0] == "go" { // with an empty cache, compiling can outlast the wait below
		// os/exec cannot wait for a child here, because testManager may reap it first.
		build := startCommand(t, "build", "go", "build", "runtime", "syscall")
		<-build.Done()
		if build.Failed() {
			t.Fatalf("go build: %s\n%s", build.ExitDescription(), build.WaitOutputTail())
		}
	}
	p := startSpec(t, spec)
	t.Cleanup(func() { p.Stop(t.Context().Done()) })
	waitForLog(t, p.Name, "pool is set")
	go p.Stop(nil)
	waitForExit(t, p)
	events, _ := os.ReadFile(filepath.Join(spec.Dir, "events"))
	return string(events)
}

func TestParentBehindWrapperStopsItsOwnChildren(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	// A background job ignores SIGINT. Its children inherit that unless it handles the signal, as the supervisor does.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGINT)
	t.Cleanup(stop)
	for name, c := range map[string]struct {
		argv       []string
		mayForward bool // the wrapper may add a signal of its own
		lastEvent  string
	}{
		"no wrapper":     {argv: []string{"python3", "pool.py", "drain"}},
		"sh":             {argv: []string{"sh", "-c", "python3 pool.py drain; :"}},
		"bash":           {argv: []string{"bash", "-c", "python3 pool.py drain; :"}},
		"trap":           {argv: []string{"sh", "trap.sh"}, lastEvent: "cleaned up\n"},
		"trap behind sh": {argv: []string{"sh", "-c", "sh trap.sh; :"}, lastEvent: "cleaned up\n"},
		"go":             {argv: []string{"go", "run", "main.go"}},
		"make":           {argv: []string{"make"}, mayForward: true},
		"npm":            {argv: []string{"npm", "start"}, mayForward: true},
		"pnpm":           {argv: []string{"pnpm", "start"}, mayForward: true},
		"yarn":           {argv: []string{"yarn", "start"}, mayForward: true},
		"bun":            {argv: []string{"bun", "run", "start"}, mayForward: true},
	} {
		for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
			t.Run(name+"/"+unix.SignalName(sig), func(t *testing.T) {
				t.Parallel()
				if (name == "pnpm" || name == "yarn") && os.Getenv("SLIMFAAS_FULL") == "" {
					t.Skip("needs SLIMFAAS_FULL=1, because Corepack may download the program first")
				}
				got := stopPool(t, Spec{Argv: c.argv, StopSignal: sig, GracePeriod: time.Hour})
				signaled := "parent " + unix.SignalName(sig) + "\n"
				if c.mayForward && strings.HasPrefix(got, signaled) {
					got = signaled + strings.ReplaceAll(got, signaled, "")
				}
				if want := signaled + "task done\n" + c.lastEvent; got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		}
	}
}

func TestChildThatItsParentDoesNotStopGetsSignal(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const want = "parent SIGTERM\nchild SIGTERM\n"
	if got := stopPool(t, Spec{Argv: []string{"python3", "pool.py", "exit"}, GracePeriod: time.Hour}); got != want {
		t.Errorf("orphan: got %q, want %q", got, want)
	}
	// The child has only a second to record the signal, which a busy machine may not allow at the first attempt.
	testkit.Eventually(t, 10*time.Second, "the child gets the signal before SIGKILL", func() bool {
		return stopPool(t, Spec{Argv: []string{"python3", "pool.py", "ignore"}, GracePeriod: 2 * lastChance}) == want
	})
}
