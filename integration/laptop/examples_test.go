//go:build timing

package laptop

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

// example is the "hello world" application from a framework's manual, with no changes for SlimFaas.
type example struct {
	requires          []string // programs, or Python and Ruby modules such as python3:flask
	setupScript       string   // shell commands that set up the directory
	files             map[string]string
	standaloneCommand string // the manual's start command; empty if builds make the start time too noisy to compare
	standaloneURL     string // URL of the application when standaloneCommand starts it
	wantBody          string // text in the response to GET /
	needsNoDownloads  bool   // if set, the example runs without SLIMFAAS_FULL

	blockDownloads bool // set if it would download files at run time, such as fonts
	// check, if set, runs while the application is up, outside the measured times.
	check func(t *testing.T, up *Up, dir string)
}

var examples = map[string]example{
	"express": {
		requires: []string{"npm"}, setupScript: "npm init -y && npm install --prefer-offline --no-audit --no-fund express",
		files: map[string]string{"app.js": `const express = require('express')
const app = express()
app.get('/', (req, res) => { res.send('Hello from Express') })
app.listen(3000, () => { console.log('listening on port 3000') })
`},
		standaloneCommand: "node app.js", standaloneURL: "http://localhost:3000", wantBody: "Hello from Express",
	},
	"flask": {
		requires: []string{"python3:flask"},
		files: map[string]string{"hello.py": `from flask import Flask

app = Flask(__name__)

@app.route("/")
def hello():
    return "<p>Hello from Flask</p>"
`},
		standaloneCommand: "python3 -m flask --app hello run", standaloneURL: "http://127.0.0.1:5000",
		wantBody: "Hello from Flask",
	},
	"flask-runs-itself": {
		requires: []string{"python3:flask"},
		files: map[string]string{"app.py": `from flask import Flask

app = Flask(__name__)

@app.route("/")
def hello():
    return "<p>Hello from Flask</p>"

if __name__ == "__main__":
    app.run(debug=True)
`},
		standaloneCommand: "python3 app.py", standaloneURL: "http://127.0.0.1:5000", wantBody: "Hello from Flask",
	},
	"fastapi": {
		requires: []string{"python3:fastapi", "python3:uvicorn"},
		files: map[string]string{"main.py": `from fastapi import FastAPI

app = FastAPI()


@app.get("/")
def root():
    return {"message": "Hello from FastAPI"}
`},
		standaloneCommand: "python3 -m uvicorn main:app", standaloneURL: "http://127.0.0.1:8000",
		wantBody: "Hello from FastAPI",
	},
	"django": {
		requires: []string{"django-admin", "python3:django"}, setupScript: "django-admin startproject mysite .",
		standaloneCommand: "python3 manage.py runserver", standaloneURL: "http://127.0.0.1:8000",
		wantBody: "The install worked successfully",
	},
	"sinatra": {
		requires: []string{"ruby:sinatra"},
		files: map[string]string{"myapp.rb": `require 'sinatra'

get '/' do
  'Hello from Sinatra'
end
`},
		standaloneCommand: "ruby myapp.rb", standaloneURL: "http://127.0.0.1:4567", wantBody: "Hello from Sinatra",
	},
	"vite": {
		requires: []string{"npm"},
		setupScript: "npm create -y vite@latest . -- --template vanilla </dev/null && " +
			"npm install --prefer-offline --no-audit --no-fund",
		standaloneCommand: "npm run dev",
		standaloneURL:     "http://localhost:5173",
		wantBody:          "/src/main",
	},
	"next": {
		requires: []string{"npm"}, setupScript: "npx -y create-next-app@latest . --yes --use-npm --disable-git </dev/null",
		wantBody: "Create Next App", blockDownloads: true,
	},
	// The Procfile.dev and the npm scripts are those that the Rails gems jsbundling-rails and
	// cssbundling-rails generate. A Python file server stands in for Rails.
	"rails-procfile": {
		requires:    []string{"npm", "python3"},
		setupScript: "npm install --prefer-offline --no-audit --no-fund esbuild tailwindcss @tailwindcss/cli",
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
		wantBody: "Hello from a Procfile", check: checkAssetWatchers,
	},
	"cargo": {
		requires:    []string{"cargo"},
		setupScript: "mv src/main.rs server.rs && cargo init --name hello --vcs none && mv server.rs src/main.rs",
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
		standaloneCommand: "cargo run", standaloneURL: "http://127.0.0.1:7878", wantBody: "Hello from Rust",
	},
	"hugo": {
		requires: []string{"hugo"}, setupScript: "hugo new site --force .; mv home.html layouts/index.html",
		files: map[string]string{
			"home.html": `<html><head></head><body><a href="{{ "about/" | absURL }}">Hello from Hugo</a></body></html>`,
		},
		standaloneCommand: "hugo server", standaloneURL: "http://localhost:1313", wantBody: "Hello from Hugo",
		check: func(_ *testing.T, up *Up, _ string) { up.Get("/", `href="/about/"`) },
	},
	"go": {
		requires: []string{"go"}, setupScript: "go mod init example.com/hello",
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
		standaloneCommand: "go run .", standaloneURL: "http://localhost:8080", wantBody: "Hello from Go",
	},
	"node": {
		needsNoDownloads: true, requires: []string{"node", "npm"},
		files: map[string]string{
			"package.json": `{"name": "@team/server", "scripts": {"start": "node server.js"}}`,
			"server.js": `require('node:http').createServer((req, res) => res.end('Hello from Node')).listen(3000, '127.0.0.1')
`},
		standaloneCommand: "npm start", standaloneURL: "http://127.0.0.1:3000", wantBody: "Hello from Node",
	},
	"procfile": {
		needsNoDownloads: true,
		requires:         []string{"python3"},
		files: map[string]string{
			"Procfile": "web: python3 -m http.server ${PORT:-8000} --directory $FOLDER\n" +
				"clock: while true; do date >clock.txt; sleep 1; done\n",
			".env":             "FOLDER=public\n",
			"public/index.txt": "",
			"public/hello.txt": "",
		},
		standaloneCommand: "FOLDER=public; python3 -m http.server 8000 --directory $FOLDER",
		standaloneURL:     "http://127.0.0.1:8000",
		wantBody:          "hello.txt",
	},
	"static": {
		needsNoDownloads: true, requires: []string{"python3"},
		files:             map[string]string{"index.html": "<h1>Hello from a file</h1>"},
		standaloneCommand: "python3 -m http.server", standaloneURL: "http://127.0.0.1:8000", wantBody: "Hello from a file",
	},
}

const (
	// maxOverhead is how much later the first response may arrive under SlimFaas than without it.
	maxOverhead = 2 * time.Second
	// maxAttempts allows for noise on a busy machine.
	maxAttempts = 3
)

// TestTimingOfFirstExamples checks that each framework's first example runs unchanged and responds quickly,
// both on the first start and after a sleep. SLIMFAAS_FULL=1 includes the examples that install packages.
func TestTimingOfFirstExamples(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(examples)) {
		t.Run(name, func(t *testing.T) {
			e := examples[name]
			if !e.needsNoDownloads && os.Getenv("SLIMFAAS_FULL") == "" {
				t.Skip("SLIMFAAS_FULL=1 runs it")
			}
			e.skipUnlessInstalled(t)
			dir := writeApp(t, name, e.files)
			if e.setupScript != "" {
				if out, err := shellCommand(t.Context(), dir, "set -e; "+e.setupScript).CombinedOutput(); err != nil {
					t.Fatalf("setup script %q failed: %v\n%s", e.setupScript, err, out)
				}
			}
			if e.blockDownloads {
				refuseDownloads(t)
			}
			if e.standaloneCommand == "" {
				firstLatency, wakeLatency, _ := e.measureUnderSlimFaas(t, dir)
				t.Logf("first response after %v, and %v after a sleep",
					firstLatency.Round(time.Millisecond), wakeLatency.Round(time.Millisecond))
				return
			}
			for attempt := 1; ; attempt++ {
				standaloneLatency := e.measureStandalone(t, dir)
				firstLatency, wakeLatency, output := e.measureUnderSlimFaas(t, dir)
				t.Logf(
					"figure first_answer_%s alone %v, with slimfaas up %v, from its sleep %v", name,
					standaloneLatency.Round(time.Millisecond), firstLatency.Round(time.Millisecond),
					wakeLatency.Round(time.Millisecond),
				)
				if firstLatency <= standaloneLatency+maxOverhead && wakeLatency <= standaloneLatency+maxOverhead {
					return
				}
				if attempt == maxAttempts {
					t.Fatalf("more than %v later than alone, %d times; up has printed:\n%s", maxOverhead, maxAttempts, output)
				}
			}
		})
	}
}

// measureUnderSlimFaas returns the time from `slimfaas up` to the first response, the time to a response
// after a sleep, and the output of `up`.
func (e example) measureUnderSlimFaas(
	t *testing.T, dir string,
) (firstLatency, wakeLatency time.Duration, output string) {
	t.Helper()
	start := time.Now()
	up := Machine{}.Up(t, dir)
	up.Get("/", e.wantBody)
	firstLatency = time.Since(start)
	up.Sleep()
	requestedAt := time.Now()
	up.Get("/", e.wantBody)
	wakeLatency = time.Since(requestedAt)
	if e.check != nil {
		e.check(t, up, dir)
	}
	up.CtrlC()
	return firstLatency, wakeLatency, up.Output()
}

// checkAssetWatchers checks that esbuild and Tailwind have built their output, and rebuild it after an edit. Both exit
// when their standard input ends, and a restarted process would also rebuild, so their starts are counted too.
func checkAssetWatchers(t *testing.T, up *Up, dir string) {
	t.Helper()
	waitForAsset := func(path, want string) {
		t.Helper()
		if !waitUntil(waitTimeout, func() bool {
			_, body, _ := get(t.Context(), up.URL+path)
			return strings.Contains(body, want)
		}) {
			t.Fatalf("%s does not contain %q; up has printed:\n%s", path, want, up.Output())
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
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		waitForAsset("/assets/application.js", class)
		waitForAsset("/assets/application.css", "."+class)
	}
	for _, banner := range []string{"> esbuild ", "> npx @tailwindcss/cli "} { // npm prints the script at each start
		if starts := strings.Count(up.Output(), banner); starts != 1 {
			t.Errorf("%q was started %d times; up has printed:\n%s", banner, starts, up.Output())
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

// skipUnlessInstalled skips the test if a required program or module is missing.
func (e example) skipUnlessInstalled(t *testing.T) {
	t.Helper()
	for _, requirement := range e.requires {
		program, module, _ := strings.Cut(requirement, ":")
		probeCommand := map[string]string{
			"python3": "python3 -c 'import " + module + "'", "ruby": "ruby -r" + module + " -e 'exit!(true)'",
		}[program]
		if module == "" {
			probeCommand = "command -v " + program
		}
		if err := shellCommand(t.Context(), ".", probeCommand).Run(); err != nil {
			t.Skipf("%s is not installed here", requirement)
		}
	}
}

// measureStandalone returns the time from the manual's start command to the first response. It measures the
// second of two starts, because the first may compile.
func (e example) measureStandalone(t *testing.T, dir string) (latency time.Duration) {
	t.Helper()
	for range 2 {
		start := time.Now()
		cmd := shellCommand(t.Context(), dir, e.standaloneCommand)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		var out strings.Builder
		cmd.Stdout = &out
		cmd.Stderr = &out
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		responded := waitUntil(waitTimeout, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			status, body, _ := get(ctx, e.standaloneURL+"/")
			latency = time.Since(start)
			return status == http.StatusOK && strings.Contains(body, e.wantBody)
		})
		interruptProcessGroup(t, cmd)
		if !responded {
			t.Fatalf("`%s` did not respond without SlimFaas:\n%s", e.standaloneCommand, out.String())
		}
	}
	return latency
}

// interruptProcessGroup sends SIGINT to cmd's process group and waits until all its processes have exited, so
// that they cannot interfere with the next start.
func interruptProcessGroup(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	group := -cmd.Process.Pid
	_ = syscall.Kill(group, syscall.SIGINT)
	killTimer := time.AfterFunc(waitTimeout/4, func() { _ = syscall.Kill(group, syscall.SIGKILL) })
	defer killTimer.Stop()
	_ = cmd.Wait() // it was interrupted
	if !waitUntil(waitTimeout, func() bool { return syscall.Kill(group, 0) != nil }) {
		t.Fatalf("%v does not end", cmd.Args)
	}
}

// shellCommand returns a command that runs line with sh in dir.
func shellCommand(ctx context.Context, dir, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	return cmd
}
