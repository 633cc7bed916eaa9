package filewatch

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// realApp is an application that writes files when it serves a request.
type realApp struct {
	dependencyCheck string // shell command that fails if a dependency is not installed
	files           map[string]string
	setupCommand    string // shell command that runs before watching starts
	serverCommand   string // listens on $PORT; a trailing "; :" keeps the shell alive as the server's parent
}

var realApps = map[string]realApp{
	"Flask with SQLite": {
		dependencyCheck: "python3 -c 'import flask'",
		files: map[string]string{"app.py": `import os, sqlite3
from flask import Flask

app = Flask(__name__)

@app.route("/")
def visit():
    for name in ["visits.sqlite", "storage"]:
        db = sqlite3.connect(name)
        db.execute("create table if not exists visits (at text)")
        db.execute("insert into visits values (datetime())")
        db.commit()
        db.close()
    with open("visits.txt", "a") as file:
        file.write("one more\n")
    return "ok"

app.run(port=int(os.environ["PORT"]))
`},
		serverCommand: "python3 app.py; :",
	},
	"node with uploads and a log": {
		dependencyCheck: "command -v node",
		files: map[string]string{"server.js": `const fs = require('node:fs')
let calls = 0
fs.mkdirSync('uploads', { recursive: true })
require('node:http').createServer((req, res) => {
  calls++
  fs.appendFileSync('requests.txt', req.url + '\n')
  fs.writeFile('data.json', JSON.stringify({ calls }), () => {
    const upload = fs.createWriteStream('uploads/photo-' + calls % 7 + '.png')
    upload.end(Buffer.alloc(100000, calls), () => res.end('ok'))
  })
}).listen(process.env.PORT, '127.0.0.1')
`},
		serverCommand: "node server.js; :",
	},
	"node that logs all the time": {
		dependencyCheck: "command -v node",
		files: map[string]string{"rows.csv": "id\n", "server.js": `const fs = require('node:fs')
const log = fs.openSync('server.log', 'a')
setInterval(() => {
  console.log('polling '.repeat(10))
  fs.writeSync(log, 'polling '.repeat(10))
  fs.appendFileSync('reopened.log', 'polling '.repeat(10))
}, 20)
require('node:http').createServer((req, res) => {
  fs.appendFileSync('rows.csv', Date.now() + '\n')
  fs.writeFileSync('state.json.new', JSON.stringify({ at: Date.now() }))
  fs.renameSync('state.json.new', 'state.json')
  res.end('ok')
}).listen(process.env.PORT, '127.0.0.1')
`},
		serverCommand: "node server.js; :",
	},
	"Django that migrates when it starts": {
		dependencyCheck: "python3 -c 'import django' && command -v django-admin",
		setupCommand:    "django-admin startproject mysite .",
		serverCommand:   "python3 manage.py migrate; python3 manage.py runserver --noreload $PORT",
	},
}

// TestRealApplications measures how often Watch ignores an application's own writes and reports the user's saves, which
// happen close in time to requests. In a full run, 100 saved files alternate with 100 requests that write files, and 95
// of each must be classified correctly.
func TestRealApplications(t *testing.T) {
	testkit.SkipIfShort(t)
	rounds := 3
	// SLIMFAAS_FULL selects the long version of a test.
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 100
	}
	for name, app := range realApps {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if exec.CommandContext(t.Context(), "sh", "-c", app.dependencyCheck).Run() != nil {
				t.Skipf("the application is not installed: `%s` failed", app.dependencyCheck)
			}
			var shellPID atomic.Int64
			// p is a temporary directory to watch. A report is the path of a file that Watch considers
			// changed by the user.
			p := newProject(t, app.files)
			p.runShell(app.setupCommand)
			p.outputLog = filepath.Join(t.TempDir(), "output")
			out, err := os.Create(p.outputLog)
			if err != nil {
				t.Fatal(err)
			}
			defer out.Close()
			p.startWatch(func() []int { return []int{int(shellPID.Load())} }) // a shell, which starts the others
			port := freePort(t)
			cmd := exec.CommandContext(t.Context(), "sh", "-c", app.serverCommand)
			// An empty PYTHONDONTWRITEBYTECODE lets Python write its bytecode caches, whatever the test
			// inherited.
			cmd.Dir, cmd.Env = p.dir, append(os.Environ(), "PORT="+port, "PYTHONDONTWRITEBYTECODE=")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
			pipe := struct{ io.Writer }{out} // hides the file, so that the output goes through a pipe as under a supervisor
			cmd.Stdout = pipe
			cmd.Stderr = pipe
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			shellPID.Store(int64(cmd.Process.Pid))
			defer func() {
				_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
				_ = cmd.Wait() // it was killed
				if t.Failed() {
					printed, _ := os.ReadFile(p.outputLog)
					t.Logf("%s", printed[max(0, len(printed)-2000):])
				}
			}()
			url := "http://127.0.0.1:" + port
			testkit.Eventually(t, testkit.Deadline, "the application answers", func() bool { return httpGet(t, url) == nil })
			ignoredRequests, detectedSaves := 0, 0
			falseReports := p.flushReports("started.py") // reports during startup count as one misclassified request
			if len(falseReports) > 0 {
				ignoredRequests--
			}
			for i := range rounds {
				if err := httpGet(t, url); err != nil {
					t.Fatal(err)
				}
				p.waitForBaseline()
				name := []string{"views.py", "settings.json", "notes"}[i%3]
				p.write(name, fmt.Sprint("version ", i))
				reported := p.flushReports(fmt.Sprintf("round%d.py", i))
				others := slices.DeleteFunc(slices.Clone(reported), func(path string) bool { return path == name })
				if len(others) == 0 {
					ignoredRequests++
				}
				falseReports = append(falseReports, others...)
				if reportCount := len(reported) - len(others); reportCount == 1 {
					detectedSaves++
				} else {
					t.Logf("round %d: the save of %s was reported %d times, want once", i, name, reportCount)
				}
			}
			t.Logf(
				"ignored the writes of %d of %d requests (falsely reported: %q), and detected %d of %d saves by the user",
				ignoredRequests, rounds, falseReports, detectedSaves, rounds,
			)
			if tolerance := max(1, rounds/20); rounds-ignoredRequests > tolerance || rounds-detectedSaves > tolerance {
				t.Errorf("misclassified %d requests and %d saves, want at most %d of each",
					rounds-ignoredRequests, rounds-detectedSaves, tolerance)
			}
		})
	}
}

// waitForBaseline returns once Watch has a sample of the write counters that includes all writes so far, and is old
// enough to be the baseline of a new change. Without one, Watch attributes a save to the application's earlier writes.
func (p *project) waitForBaseline() {
	p.t.Helper()
	for range 2 { // the first sample may have begun before this call
		select {
		case <-p.sampled:
		case <-time.After(testkit.Deadline):
			p.t.Fatalf("Watch took no sample in %v, want one every %v", testkit.Deadline, sampleInterval)
		}
	}
	time.Sleep(2 * timestampTolerance) // twice, because the timestamps of files lag behind the clock
}

// flushReports returns all paths that Watch reports for the changes so far. It creates marker, which must be a new
// source file, and waits for its report. Events arrive in order, so no earlier change is reported after it.
func (p *project) flushReports(marker string) (reported []string) {
	p.t.Helper()
	// A link causes one event, whereas a write causes two and could be reported twice.
	if err := os.Symlink("nowhere", filepath.Join(p.dir, marker)); err != nil {
		p.t.Fatal(err)
	}
	for !slices.Contains(reported, marker) {
		select {
		case paths := <-p.reports:
			reported = append(reported, paths...)
		case <-time.After(testkit.Deadline):
			p.t.Fatalf("reported %q, want also %q", reported, marker)
		}
	}
	return slices.DeleteFunc(reported, func(path string) bool { return path == marker })
}

func httpGet(t *testing.T, url string) error {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, err := net.SplitHostPort(testkit.FreeAddresses(t, 1)[0])
	if err != nil {
		t.Fatal(err)
	}
	return port
}
