package filewatch

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// real is an application that writes files of its own when it is called.
type real struct {
	needs   string // a line for the shell that fails where something is not installed
	files   map[string]string
	prepare string // a line for the shell, before anybody watches
	command string // listens on $PORT
}

var reals = map[string]real{
	"Flask with SQLite": {
		needs: "python3 -c 'import flask'",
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
		command: "python3 app.py; :",
	},
	"node with uploads and a log": {
		needs: "command -v node",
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
		command: "node server.js; :",
	},
	"node that logs all the time": {
		needs: "command -v node",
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
		command: "node server.js; :",
	},
	"Django that migrates when it starts": {
		needs:   "python3 -c 'import django' && command -v django-admin",
		prepare: "django-admin startproject mysite .",
		command: "python3 manage.py migrate; python3 manage.py runserver --noreload $PORT",
	},
}

// TestRealApplications counts how often the watch is right: about what the application writes itself, and about what
// a person saves, also just before, during and after a call.
func TestRealApplications(t *testing.T) {
	rounds := 3
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 100
	}
	for name, app := range reals {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if exec.CommandContext(t.Context(), "sh", "-c", app.needs).Run() != nil {
				t.Skipf("`%s` fails here", app.needs)
			}
			var leader atomic.Int64
			p := newProject(t, app.files)
			p.shell(app.prepare)
			p.output = filepath.Join(t.TempDir(), "output")
			out, err := os.Create(p.output)
			if err != nil {
				t.Fatal(err)
			}
			defer out.Close()
			p.watch(func() []int { return []int{int(leader.Load())} }) // a shell, which starts the others
			port := freePort(t)
			cmd := exec.CommandContext(t.Context(), "sh", "-c", app.command)
			cmd.Dir, cmd.Env = p.dir, append(os.Environ(), "PORT="+port, "PYTHONDONTWRITEBYTECODE=")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
			pipe := struct{ io.Writer }{out} // hides the file, so that the output goes through a pipe as under a supervisor
			cmd.Stdout, cmd.Stderr = pipe, pipe
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			leader.Store(int64(cmd.Process.Pid))
			defer func() {
				_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
				_ = cmd.Wait() // it was killed
				if t.Failed() {
					printed, _ := os.ReadFile(p.output)
					t.Logf("%s", printed[max(0, len(printed)-2000):])
				}
			}()
			url := "http://127.0.0.1:" + port
			testkit.Eventually(t, 6*patience, "the application answers", func() bool { return call(t, url) == nil })
			calm, heard := 0, 0
			wrong := p.calm() // its start counts as a call
			if len(wrong) > 0 {
				calm--
			}
			for i := range rounds {
				if err := call(t, url); err != nil {
					t.Fatal(err)
				}
				if told := p.calm(); len(told) == 0 {
					calm++
				} else {
					wrong = append(wrong, told...)
				}
				name := []string{"views.py", "settings.json", "notes"}[i%3]
				p.write(name, fmt.Sprint("version ", i))
				if told := p.hear(); len(told) == 1 && told[0] == name {
					heard++
				}
			}
			t.Logf(
				"right about %d of %d calls that write (wrong: %q), and about %d of %d files that a person saves",
				calm, rounds, wrong, heard, rounds,
			)
			if few := max(1, rounds/20); rounds-calm > few || rounds-heard > few {
				t.Error("this is too often wrong")
			}
		})
	}
}

func call(t *testing.T, url string) error {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

func freePort(t *testing.T) string {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, err := net.SplitHostPort(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}
