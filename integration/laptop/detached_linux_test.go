package laptop

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// detachingFiles are the applications of TestStopsLeaveOnlyDetachedProgramsRunning.
var detachingFiles = map[string]string{
	"package.json": "{}",
	"index.html":   "x",
	"app.py":       "def app(env, respond):\n    respond('200 OK', [])\n    return [b'ok']\n",
	"server.js":    `require('node:http').createServer((_, res) => res.end('ok')).listen(process.env.PORT)`,
	"renderer.js": `require('puppeteer-core').launch({executablePath: process.argv[2], userDataDir: 'profile',
  args: ['--no-sandbox'], handleSIGTERM: false}).then(() => require('./server.js'))`,
	// On a desktop, a second start would only open a tab.
	"browser": "#!/bin/sh\nmkdir profile && exec chromium --headless --no-sandbox --user-data-dir=profile " +
		"--disable-background-networking --remote-debugging-port=0 \"$1\"\n",
}

// processesIn returns the names, by pid, of the programs other than SlimFaas that work in one of the directories.
func processesIn(dirs ...string) map[int]string {
	names := map[int]string{}
	paths, _ := filepath.Glob("/proc/[0-9]*")
	for _, path := range paths {
		cwd, _ := os.Readlink(path + "/cwd")
		name, err := os.ReadFile(path + "/comm")
		if err == nil && slices.Contains(dirs, cwd) && string(name) != "slimfaas\n" {
			pid, _ := strconv.Atoi(filepath.Base(path))
			names[pid] = strings.TrimSpace(string(name))
		}
	}
	return names
}

func TestStopsLeaveOnlyDetachedProgramsRunning(t *testing.T) {
	harness.LimitedParallel(t)
	cycles := 1
	if isFullRun() {
		cycles = 20
	}
	for name, app := range map[string]struct {
		requires, npmPackage, command string
		wantSpared                    string // the name of a process
		isQuick                       bool
	}{
		"tmux":     {"tmux", "", "tmux -S socket new -d -s work; slimfaas files .", "tmux: server", true},
		"worker":   {"setsid", "", "setsid sleep 1000 & slimfaas files .", "", true},
		"vite":     {"chromium", "vite@8", "BROWSER=./browser node_modules/.bin/vite --open --port $PORT", "chromium", false},
		"postgres": {"pg_isready", "", "POSTGRES -h 127.0.0.1 -p $PORT -c logging_collector=on", "", false},
		"gunicorn": {"gunicorn", "", "gunicorn -w 2 -b 127.0.0.1:$PORT app:app", "", false},
		"daemon":   {"gunicorn", "", "gunicorn --daemon -b 127.0.0.1:$PORT app:app; sleep 1000", "", false},
		"nodemon":  {"node", "nodemon@3", "node_modules/.bin/nodemon server.js", "", false},
		"renderer": {"chromium", "puppeteer-core@26", `node renderer.js "$(command -v chromium)"`, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			if !app.isQuick && !isFullRun() {
				t.Skip("SLIMFAAS_FULL=1 runs it")
			}
			requirePrograms(t, app.requires)
			dir := writeApp(t, name, detachingFiles)
			harness.Must(t, os.Chmod(filepath.Join(dir, "browser"), 0o700))
			if app.npmPackage != "" {
				runClient(t, nil, dir, "npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", app.npmPackage)
			}
			dirs := []string{dir}
			if flags, ok := strings.CutPrefix(app.command, "POSTGRES"); ok {
				app.command = harness.NewPostgres(t) + flags
				words := strings.Fields(app.command)
				dirs = append(dirs, strings.Trim(words[slices.Index(words, "-D")+1], `'"`))
			}
			writeFile(t, dir, "slimfaas.local.yaml", fmt.Sprintf("functions: {app: {health: {tcp: true}, command: %q}}",
				"echo $PPID >supervisor.pid; "+app.command))
			t.Cleanup(func() { killProcessesIn(dirs) })
			checkStops(t, newCheckout(t, Machine{Command: localCommands(t)}, dir), dirs, app.wantSpared, cycles)
		})
	}
}

func killProcessesIn(dirs []string) {
	waitUntil(waitTimeout, func() bool {
		left := processesIn(dirs...)
		for pid := range left {
			syscall.Kill(pid, syscall.SIGKILL)
		}
		return len(left) == 0
	})
}

// checkStops takes the function app through sleeps, a crash of the supervisor and `down`. The first process named
// wantSpared must survive them all. Without that name, none may stay in dirs.
func checkStops(t *testing.T, c *checkout, dirs []string, wantSpared string, cycles int) {
	c.Name = "app"
	c.runCLI("up", "-d")
	c.runCLI("wake", "app", "--wait", "60s")
	var sparedPID int
	if wantSpared != "" && !waitUntil(waitTimeout, func() bool {
		running := processesIn(dirs...)
		for _, sparedPID = range slices.Sorted(maps.Keys(running)) {
			if running[sparedPID] == wantSpared {
				return true
			}
		}
		return false
	}) {
		t.Fatalf("running processes = %v, want %s among them", processesIn(dirs...), wantSpared)
	}
	check := func(event string) {
		if got := processesIn(dirs...)[sparedPID]; got != wantSpared {
			t.Fatalf("after %s, process %d is %q, want %q", event, sparedPID, got, wantSpared)
		}
		if wantSpared == "" && !waitUntil(waitTimeout, func() bool { return len(processesIn(dirs...)) == 0 }) {
			t.Fatalf("processes after %s = %v, want none", event, processesIn(dirs...))
		}
	}
	for range cycles {
		c.Sleep()
		check("a sleep")
		c.runCLI("wake", "app", "--wait", "60s")
	}
	supervisor := c.awaitFile("supervisor.pid")
	pid, err := strconv.Atoi(supervisor)
	harness.Must(t, err)
	harness.Must(t, os.Remove(filepath.Join(c.dir, "supervisor.pid")))
	harness.Must(t, syscall.Kill(pid, syscall.SIGKILL))
	c.awaitFile("supervisor.pid")
	testkit.Eventually(t, waitTimeout, "the new stack serves the function", func() bool {
		_, status := c.tryCLI("wake", "app", "--wait", "60s")
		return status == 0
	})
	if output := c.runCLI("down"); wantSpared == "" && strings.Contains(output, "left running") {
		t.Errorf("down prints %q, want no process that is left running", output)
	}
	check("a crash and `down`")
}
