//go:build timing

package install

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// example is an application as the manual of its framework begins. Nothing in it knows of SlimFaas.
type example struct {
	needs   []string // programs, and modules of Python or Ruby as python3:flask
	prepare string   // lines for the shell, in the empty folder
	files   map[string]string
	alone   string // what its manual has people type; empty: its start includes builds, which vary too much to compare
	url     string // where it answers then
	says    string // what GET / answers
	small   bool   // it needs no package that a machine for tests would not have

	offline bool // it would download something while it runs, such as fonts
	// check, if set, runs while the application is up, outside the measured times.
	check func(t *testing.T, u *Up, folder string)
}

var examples = map[string]example{
	"express": {
		needs: []string{"npm"}, prepare: "npm init -y && npm install --prefer-offline --no-audit --no-fund express",
		files: map[string]string{"app.js": `const express = require('express')
const app = express()
app.get('/', (req, res) => { res.send('Hello from Express') })
app.listen(3000, () => { console.log('listening on port 3000') })
`},
		alone: "node app.js", url: "http://localhost:3000", says: "Hello from Express",
	},
	"flask": {
		needs: []string{"python3:flask"},
		files: map[string]string{"hello.py": `from flask import Flask

app = Flask(__name__)

@app.route("/")
def hello():
    return "<p>Hello from Flask</p>"
`},
		alone: "python3 -m flask --app hello run", url: "http://127.0.0.1:5000", says: "Hello from Flask",
	},
	"flask-runs-itself": {
		needs: []string{"python3:flask"},
		files: map[string]string{"app.py": `from flask import Flask

app = Flask(__name__)

@app.route("/")
def hello():
    return "<p>Hello from Flask</p>"

if __name__ == "__main__":
    app.run(debug=True)
`},
		alone: "python3 app.py", url: "http://127.0.0.1:5000", says: "Hello from Flask",
	},
	"fastapi": {
		needs: []string{"python3:fastapi", "python3:uvicorn"},
		files: map[string]string{"main.py": `from fastapi import FastAPI

app = FastAPI()


@app.get("/")
def root():
    return {"message": "Hello from FastAPI"}
`},
		alone: "python3 -m uvicorn main:app", url: "http://127.0.0.1:8000", says: "Hello from FastAPI",
	},
	"django": {
		needs: []string{"django-admin", "python3:django"}, prepare: "django-admin startproject mysite .",
		alone: "python3 manage.py runserver", url: "http://127.0.0.1:8000", says: "The install worked successfully",
	},
	"sinatra": {
		needs: []string{"ruby:sinatra"},
		files: map[string]string{"myapp.rb": `require 'sinatra'

get '/' do
  'Hello from Sinatra'
end
`},
		alone: "ruby myapp.rb", url: "http://127.0.0.1:4567", says: "Hello from Sinatra",
	},
	"vite": {
		needs: []string{"npm"},
		prepare: "npm create -y vite@latest . -- --template vanilla </dev/null && " +
			"npm install --prefer-offline --no-audit --no-fund",
		alone: "npm run dev",
		url:   "http://localhost:5173",
		says:  "/src/main",
	},
	"next": {
		needs: []string{"npm"}, prepare: "npx -y create-next-app@latest . --yes --use-npm --disable-git </dev/null",
		says: "Create Next App", offline: true,
	},
	// The Procfile.dev and the scripts are those of jsbundling-rails and cssbundling-rails, with a smaller web server.
	"rails-procfile": {
		needs:   []string{"npm", "python3"},
		prepare: "npm install --prefer-offline --no-audit --no-fund esbuild tailwindcss @tailwindcss/cli",
		files: map[string]string{
			"Procfile.dev": "web: python3 -m http.server $PORT --bind 127.0.0.1 --directory public\n" +
				"js: npm run build -- --watch\n" +
				"css: npm run build:css -- --watch\n",
			"package.json": `{"private": true, "scripts": {
"build": "esbuild app/javascript/*.* --bundle --sourcemap --format=esm --outdir=public/assets",
"build:css": "npx @tailwindcss/cli -i ./app/assets/stylesheets/application.tailwind.css -o ./public/assets/application.css --minify"
}}`,
			".gitignore":                    "/node_modules\n/public/assets\n",
			"app/javascript/application.js": `console.log("first version")`,
			"app/assets/stylesheets/application.tailwind.css": `@import "tailwindcss";`,
			"app/views/index.html.erb":                        `<h1 class="mt-3">`,
			"public/index.html":                               "<h1>Hello from a Procfile</h1>",
		},
		says: "Hello from a Procfile", check: checkAssetWatchers,
	},
	"cargo": {
		needs: []string{"cargo"}, prepare: "mv src/main.rs server.rs && cargo init --name hello --vcs none && mv server.rs src/main.rs",
		files: map[string]string{"src/main.rs": `use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

fn main() {
    let listener = TcpListener::bind("127.0.0.1:7878").unwrap();
    for mut stream in listener.incoming().flatten() {
        std::thread::spawn(move || {
            BufReader::new(&stream).lines().map_while(Result::ok).find(|line| line.is_empty());
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 15\r\n\r\nHello from Rust");
        });
    }
}
`},
		alone: "cargo run", url: "http://127.0.0.1:7878", says: "Hello from Rust",
	},
	"hugo": {
		needs: []string{"hugo"}, prepare: "hugo new site --force .",
		files: map[string]string{"layouts/index.html": `<html><head></head><body><a href="{{ "about/" | absURL }}">Hello from Hugo</a></body></html>`},
		alone: "hugo server", url: "http://localhost:1313", says: "Hello from Hugo",
		check: func(_ *testing.T, u *Up, _ string) { u.Get("/", `href="/about/"`) },
	},
	"go": {
		needs: []string{"go"}, prepare: "go mod init example.com/hello",
		files: map[string]string{"main.go": `package main

import (
	"fmt"
	"log"
	"net/http"
)

func main() {
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "Hello from Go, you asked for %s", r.URL.Path)
	})
	log.Fatal(http.ListenAndServe(":8080", nil))
}
`},
		alone: "go run .", url: "http://localhost:8080", says: "Hello from Go",
	},
	"node": {
		small: true, needs: []string{"node", "npm"},
		files: map[string]string{
			"package.json": `{"name": "@team/server", "scripts": {"start": "node server.js"}}`,
			"server.js": `require('node:http').createServer((req, res) => res.end('Hello from Node')).listen(3000, '127.0.0.1')
`},
		alone: "npm start", url: "http://127.0.0.1:3000", says: "Hello from Node",
	},
	"procfile": {
		small: true,
		needs: []string{"python3"},
		files: map[string]string{
			"Procfile": "web: python3 -m http.server ${PORT:-8000} --directory $FOLDER\n" +
				"clock: while true; do date >clock.txt; sleep 1; done\n",
			".env":             "FOLDER=public\n",
			"public/index.txt": "",
			"public/hello.txt": "",
		},
		alone: "FOLDER=public; python3 -m http.server 8000 --directory $FOLDER",
		url:   "http://127.0.0.1:8000",
		says:  "hello.txt",
	},
	"static": {
		small: true, needs: []string{"python3"},
		files: map[string]string{"index.html": "<h1>Hello from a file</h1>"},
		alone: "python3 -m http.server", url: "http://127.0.0.1:8000", says: "Hello from a file",
	},
}

const (
	// later is how much later than from the application alone the first answer may come.
	later = 2 * time.Second
	// tries are for a machine that does something else in between.
	tries = 3
)

// TestTimingOfFirstExamples: each framework's first example runs as it is, and answers soon, at first and after a
// sleep. SLIMFAAS_FULL=1 takes those that install packages, too.
func TestTimingOfFirstExamples(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(examples)) {
		t.Run(name, func(t *testing.T) {
			e := examples[name]
			if !e.small && os.Getenv("SLIMFAAS_FULL") == "" {
				t.Skip("SLIMFAAS_FULL=1 runs it")
			}
			e.available(t)
			folder := application(t, name, e.files)
			if e.prepare != "" {
				if out, err := typed(t.Context(), folder, "set -e; "+e.prepare).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v\n%s", e.prepare, err, out)
				}
			}
			if e.offline {
				refuseDownloads(t)
			}
			if e.alone == "" {
				first, woken, _ := e.startAsleep(t, folder)
				t.Logf("first response after %v, and %v after a sleep", first.Round(time.Millisecond), woken.Round(time.Millisecond))
				return
			}
			for try := 1; ; try++ {
				alone := e.startAlone(t, folder)
				first, woken, printed := e.startAsleep(t, folder)
				t.Logf(
					"figure first_answer_%s alone %v, with slimfaas up %v, from its sleep %v", name,
					alone.Round(time.Millisecond), first.Round(time.Millisecond), woken.Round(time.Millisecond),
				)
				if first <= alone+later && woken <= alone+later {
					return
				}
				if try == tries {
					t.Fatalf("more than %v later than alone, %d times; up has printed:\n%s", later, tries, printed)
				}
			}
		})
	}
}

// startAsleep is how long the application takes to its first answer when somebody types `slimfaas up`, and when it
// has slept.
func (e example) startAsleep(t *testing.T, folder string) (first, woken time.Duration, printed string) {
	t.Helper()
	began := time.Now()
	u := Machine{}.Up(t, folder)
	u.Get("/", e.says)
	first = time.Since(began)
	u.Sleep()
	called := time.Now()
	u.Get("/", e.says)
	woken = time.Since(called)
	if e.check != nil {
		e.check(t, u, folder)
	}
	u.CtrlC()
	return first, woken, u.Printed()
}

// checkAssetWatchers checks that esbuild and Tailwind have built their output, and rebuild it after an edit. Both exit
// when their standard input ends, and a restarted process would also rebuild, so their starts are counted too.
func checkAssetWatchers(t *testing.T, u *Up, folder string) {
	t.Helper()
	waitForAsset := func(path, want string) {
		t.Helper()
		if !until(patience, func() bool {
			_, body, _ := get(t.Context(), u.URL+path)
			return strings.Contains(body, want)
		}) {
			t.Fatalf("%s does not contain %q; up has printed:\n%s", path, want, u.Printed())
		}
	}
	waitForAsset("/assets/application.js", "console.log")
	waitForAsset("/assets/application.css", ".mt-")
	for range 2 { // the first edit may come before a watcher's initial build
		class := fmt.Sprintf("mt-%d", time.Now().UnixMilli()%1e6)
		for name, content := range map[string]string{
			"app/javascript/application.js": fmt.Sprintf("console.log(%q)", class),
			"app/views/index.html.erb":      fmt.Sprintf("<h1 class=%q>", class),
		} {
			if err := os.WriteFile(filepath.Join(folder, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		waitForAsset("/assets/application.js", class)
		waitForAsset("/assets/application.css", "."+class)
	}
	for _, banner := range []string{"> esbuild ", "> npx @tailwindcss/cli "} { // npm prints the script at each start
		if starts := strings.Count(u.Printed(), banner); starts != 1 {
			t.Errorf("%q was started %d times; up has printed:\n%s", banner, starts, u.Printed())
		}
	}
}

// refuseDownloads sends the HTTPS requests of the programs that the test starts to a proxy that refuses them, so that
// the result does not depend on the network.
func refuseDownloads(t *testing.T) {
	proxy := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(proxy.Close)
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("https_proxy", proxy.URL)
	t.Setenv("NEXT_TELEMETRY_DISABLED", "1")
}

// available skips a test whose programs are not installed.
func (e example) available(t *testing.T) {
	t.Helper()
	for _, need := range e.needs {
		program, module, _ := strings.Cut(need, ":")
		test := map[string]string{
			"python3": "python3 -c 'import " + module + "'", "ruby": "ruby -r" + module + " -e 'exit!(true)'",
		}[program]
		if module == "" {
			test = "command -v " + program
		}
		if err := typed(t.Context(), ".", test).Run(); err != nil {
			t.Skipf("%s is not installed here", need)
		}
	}
}

// startAlone is how long the application takes to its first answer when somebody types what its manual says. It runs
// twice, for at its first start it may compile.
func (e example) startAlone(t *testing.T, folder string) (took time.Duration) {
	t.Helper()
	for range 2 {
		began := time.Now()
		cmd := typed(t.Context(), folder, e.alone)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		var out strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		answered := until(patience, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			status, body, _ := get(ctx, e.url+"/")
			took = time.Since(began)
			return status == http.StatusOK && strings.Contains(body, e.says)
		})
		endGroup(t, cmd)
		if !answered {
			t.Fatalf("`%s` did not answer by itself:\n%s", e.alone, out.String())
		}
	}
	return took
}

// endGroup presses Ctrl-C, and waits for the last process: the next start may look for it.
func endGroup(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	group := -cmd.Process.Pid
	_ = syscall.Kill(group, syscall.SIGINT)
	killer := time.AfterFunc(patience/4, func() { _ = syscall.Kill(group, syscall.SIGKILL) })
	defer killer.Stop()
	_ = cmd.Wait() // it was interrupted
	if !until(patience, func() bool { return syscall.Kill(group, 0) != nil }) {
		t.Fatalf("%v does not end", cmd.Args)
	}
}

// typed runs a line as somebody types it in a folder.
func typed(ctx context.Context, folder, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir = folder
	cmd.WaitDelay = time.Second
	return cmd
}
