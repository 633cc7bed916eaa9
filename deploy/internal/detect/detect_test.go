package detect

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

// files maps paths in a project to their content. A path that ends with a slash is a directory.
type files map[string]string

func (projectFiles files) write(t testing.TB, dir string) {
	t.Helper()
	for name, content := range projectFiles {
		path := filepath.Join(dir, name)
		if strings.HasSuffix(name, "/") {
			if err := os.MkdirAll(path, 0o700); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

// environWith returns an environment whose PATH holds only these programs.
func environWith(t testing.TB, programs ...string) []string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range programs {
		files{name: "#!/bin/sh\n"}.write(t, dir)
	}
	return []string{"PATH=" + dir}
}

// mustReadManifest parses the generated manifest as the supervisor would, and fails the test if it is
// invalid.
func mustReadManifest(t testing.TB, dir string, app Application) *manifest.Manifest {
	t.Helper()
	file := filepath.Join(dir, "slimfaas.local.yaml")
	if err := os.WriteFile(file, app.Manifest, 0o600); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(file)
	// m.Broken lists problems that do not make Read fail.
	m, err := manifest.Read([]string{file}, nil)
	if err != nil {
		t.Fatalf("reading the generated manifest failed: %v\n%s", err, app.Manifest)
	}
	if len(m.Broken) > 0 {
		t.Fatalf("problems of the generated manifest = %v, want none:\n%s", m.Broken, app.Manifest)
	}
	return m
}

// Contents of minimal source files, and the path of a virtual environment's interpreter.
const (
	flaskHello   = "from flask import Flask\n\napp = Flask(__name__)\n\n@app.route('/')\ndef hello():\n    return ''\n"
	fastapiHello = "from fastapi import FastAPI\n\napp = FastAPI()\n"
	djangoManage = "#!/usr/bin/env python\nimport os\nfrom django.core.management import execute_from_command_line\n"
	goMain       = "package main\n\nfunc main() {}\n"
	venvPython   = ".venv/bin/python"
)

func TestDetectFindsConventionalStartCommand(t *testing.T) {
	t.Parallel()
	allPrograms := []string{
		"npm", "pnpm", "yarn", "bun", "node", "python3", "python", "ruby", "bundle", "rackup", "php", "go", "flask",
		"uvicorn",
	}
	for _, c := range []struct {
		name              string
		files             files
		installedPrograms []string
		wantCommand       string // as shown to the user
		wantDetectedFrom  string
	}{
		{
			"a Procfile", files{"Procfile": "web: gunicorn app:app\n", "app.py": flaskHello},
			nil, "gunicorn app:app", "Procfile",
		},
		{
			"a Procfile with BOM and CRLF", files{"Procfile": "\ufeffweb:   node x.js --port ${PORT:-3000} \r\n"},
			nil, "node x.js --port ${PORT:-3000}", "Procfile",
		},
		{
			"a Procfile and a virtualenv", files{"Procfile": "web: gunicorn a", venvPython: "", ".venv/bin/activate": ""},
			nil, ". .venv/bin/activate; gunicorn a", "Procfile",
		},
		{
			"a Procfile with only release",
			files{"Procfile": "release: node migrate.js\n", "package.json": `{"scripts":{"start":"node ."}}`},
			nil, "npm start", "package.json",
		},
		{
			"npm start", files{"package.json": `{"scripts":{"start":"node .","dev":"vite"}}`},
			nil, "npm start", "package.json",
		},
		{
			"Vite",
			files{
				"package.json": `{"scripts":{"dev":"vite"},"devDependencies":{"vite":"1"}}`,
				"index.html":   "", "node_modules/": "",
			},
			nil, "npm run dev", "package.json",
		},
		{
			"pnpm", files{"package.json": `{"scripts":{"start":"x"}}`, "pnpm-lock.yaml": ""},
			nil, "pnpm start", "package.json",
		},
		{
			"yarn", files{"package.json": `{"scripts":{"dev":"x"}}`, "yarn.lock": ""},
			nil, "yarn run dev", "package.json",
		},
		{
			"bun", files{"package.json": `{"scripts":{"start":"x"}}`, "bun.lock": ""},
			nil, "bun run start", "package.json",
		},
		{
			"a declared package manager",
			files{"package.json": `{"packageManager":"yarn@4.1.0","scripts":{"start":"x"}}`, "package-lock.json": ""},
			nil, "yarn start", "package.json",
		},
		{
			"yarn's lock without yarn", files{"package.json": `{"scripts":{"start":"x"}}`, "yarn.lock": ""},
			[]string{"npm"}, "npm start", "package.json",
		},
		{
			"Express hello world",
			files{"package.json": `{"main":"app.js","scripts":{"test":"exit 1"}}`, "app.js": ""},
			nil, "node app.js", "package.json",
		},
		{
			"Express with npm init -y", files{"package.json": `{"main":"index.js"}`, "app.js": ""},
			nil, "node app.js", "package.json",
		},
		{
			"Django", files{"manage.py": djangoManage},
			nil, "python3 manage.py runserver --noreload $PORT", "manage.py, Django",
		},
		{
			"Django with a virtualenv", files{"manage.py": djangoManage, venvPython: ""},
			nil, venvPython + " manage.py runserver --noreload $PORT", "manage.py, Django",
		},
		{
			"Django with a frontend package.json",
			files{"manage.py": djangoManage, "package.json": `{"scripts":{"dev":"vite"}}`},
			nil, "python3 manage.py runserver --noreload $PORT", "manage.py, Django",
		},
		{
			"Flask quickstart", files{"hello.py": flaskHello, "config.py": "import os"},
			nil, "python3 -m flask --app hello run --port $PORT", "hello.py, Flask",
		},
		{
			"Flask in app.py", files{"app.py": flaskHello, "hello.py": flaskHello, "venv/bin/python": ""},
			nil, "venv/bin/python -m flask --app app run --port $PORT", "app.py, Flask",
		},
		{
			"Flask that runs itself",
			files{"app.py": flaskHello + "if __name__ == '__main__':\n    init()\n    app.run(debug=True)\n"},
			nil, "python3 app.py", "app.py, Flask",
		},
		{
			"Flask with a factory",
			files{"wsgi.py": "from flask import Flask\ndef create_app():\n    return Flask('x')\n"},
			nil, "python3 -m flask --app wsgi run --port $PORT", "wsgi.py, Flask",
		},
		{
			"FastAPI", files{"main.py": fastapiHello},
			nil, "python3 -m uvicorn main:app --port $PORT", "main.py, FastAPI",
		},
		{
			"FastAPI under another name",
			files{"main.py": "import fastapi\napi: fastapi.FastAPI = fastapi.FastAPI(title='x')\n"},
			nil, "python3 -m uvicorn main:api --port $PORT", "main.py, FastAPI",
		},
		{
			"FastAPI in a package", files{"app/main.py": fastapiHello, "app/__init__.py": ""},
			nil, "python3 -m uvicorn app.main:app --port $PORT", "app/main.py, FastAPI",
		},
		{
			"Flask tutorial layout",
			files{
				"flaskr/__init__.py": "import os\n\nfrom flask import Flask\n\n\ndef create_app(config=None):\n    pass\n",
				"tests/conftest.py":  "import flask",
			},
			nil, "python3 -m flask --app flaskr run --port $PORT", "flaskr/__init__.py, Flask",
		},
		{
			"Streamlit", files{"app.py": "import streamlit as st\nst.write(1)\n"},
			nil, "python3 -m streamlit run app.py --server.headless true --server.port $PORT", "app.py, Streamlit",
		},
		{
			"Bottle", files{"hello.py": "from bottle import route, run\nrun(host='localhost', port=8080)\n"},
			nil, "python3 hello.py", "hello.py, Bottle",
		},
		{
			"Rails with bin/dev",
			files{"Procfile.dev": "web: bin/rails server\ncss: bin/rails tailwindcss:watch\n", "bin/rails": ""},
			nil, "bin/rails server", "Procfile.dev",
		},
		{
			"Rails", files{"bin/rails": "", "config.ru": "", "package.json": `{"scripts":{"build":"x"}}`},
			nil, "bin/rails server", "bin/rails",
		},
		{"Rack", files{"config.ru": ""}, nil, "rackup --port $PORT", "config.ru"},
		{
			"Rack with a Gemfile", files{"config.ru": "", "Gemfile": ""},
			nil, "bundle exec rackup --port $PORT", "config.ru",
		},
		{
			"Sinatra", files{"myapp.rb": "# myapp.rb\nrequire 'sinatra'\n\nget '/' do\nend\n"},
			nil, "ruby myapp.rb", "myapp.rb, Sinatra",
		},
		{"PHP", files{"index.php": "", "index.html": ""}, nil, "php -S 127.0.0.1:$PORT", "index.php"},
		{
			"Laravel", files{"artisan": "", "public/index.php": "", "package.json": `{"scripts":{"dev":"vite"}}`},
			nil, "php artisan serve --port=$PORT", "artisan, Laravel",
		},
		{
			"Go", files{"go.mod": "module x", "main.go": goMain, "a_test.go": "package main"},
			nil, "go run .", "go.mod",
		},
		{"Go without a module", files{"wiki.go": goMain}, nil, "go run wiki.go", "wiki.go"},
		{
			"Go below cmd",
			files{"go.mod": "module x", "x.go": "package x", "cmd/server/a.go": goMain, "cmd/tool/a.go": goMain},
			nil, "go run ./cmd/server", "go.mod, cmd/server",
		},
		{"a static site", files{"index.html": "<h1>"}, nil, "slimfaas files .", "index.html"},
		{
			"a site that was built", files{"mkdocs.yml": "", "_site/index.html": "<h1>"},
			nil, "slimfaas files _site", "_site/index.html",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c.files.write(t, dir)
			if c.installedPrograms == nil {
				c.installedPrograms = allPrograms
			}
			// Without an explicit command (nil), Detect inspects the files.
			app, err := Detect(dir, nil, environWith(t, c.installedPrograms...))
			if err != nil {
				t.Fatal(err)
			}
			if len(app.Functions) != 1 || app.Functions[0].Command != c.wantCommand ||
				app.Functions[0].DetectedFrom != c.wantDetectedFrom {
				t.Errorf("found %+v, expected %s because of %s", app.Functions, c.wantCommand, c.wantDetectedFrom)
			}
			m := mustReadManifest(t, dir, app)
			f := m.Functions[0]
			commandLine := strings.Join(f.Command, " ")
			if f.Command[0] == "sh" {
				commandLine = f.Command[2]
			}
			if strings.ReplaceAll(commandLine, "{port}", "$PORT") != c.wantCommand || f.Name != app.Functions[0].Name {
				t.Errorf("the manifest runs %s with %q, but the summary is %+v", f.Name, f.Command, app.Functions[0])
			}
			// Detected functions sleep after 60 idle seconds. f.Guessed means that the manifest configures no
			// health check.
			if f.Spec.TimeoutSecondBeforeSetReplicasMin != 60 || !f.Guessed || f.Dir != m.Dir {
				t.Errorf("the function is %+v", f)
			}
		})
	}
}

func TestDetectExplainsWhatIsMissing(t *testing.T) {
	t.Parallel()
	packageWithDependency := `{"scripts":{"start":"x"},"dependencies":{"x":"1"}}`
	for name, c := range map[string]struct {
		files     files
		wantError string
	}{
		"nothing":    {files{"README.md": "", "package.json": `{}`}, "slimfaas up -- npm start"},
		"no modules": {files{"package.json": packageWithDependency}, "run `npm install` first"},
		"no modules of pnpm": {files{
			"package.json": packageWithDependency, "pnpm-lock.yaml": "",
		}, "run `pnpm install` first"},
		"a broken package.json": {files{"package.json": "{\n // x\n}", "index.html": ""}, "package.json: line 2: "},
		"two Flask applications": {
			files{"one.py": flaskHello, "two.py": flaskHello}, "one.py and two.py are web applications",
		},
		"two programs": {
			files{"go.mod": "module x", "cmd/a/a.go": goMain, "cmd/b/b.go": goMain}, "go run ./cmd/a",
		},
		"a Procfile without web": {files{"Procfile": "worker: x"}, "add `web: COMMAND`"},
		"a non-web Python script": {
			files{"main.py": "import aiohttp, http.client\nif __name__ == '__main__':\n    asyncio.run(main())\n"},
			"main.py does not start a server",
		},
		"a library of JavaScript": {
			files{"package.json": `{"main":"dist/index.js"}`}, "package.json (with a script `start` or `dev`)",
		},
	} {
		dir := t.TempDir()
		c.files.write(t, dir)
		_, err := Detect(dir, nil, environWith(t, "npm", "pnpm"))
		if err == nil || !strings.Contains(err.Error(), c.wantError) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, expected %s", name, err, c.wantError)
		}
	}
	if _, err := Detect(filepath.Join(t.TempDir(), "absent"), nil, nil); err == nil {
		t.Error("Detect accepted a missing directory")
	}
}

func TestExplicitCommandOverridesDetection(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{"package.json": `{"name":"shop","scripts":{"start":"x"}}`}.write(t, dir)
	for _, c := range []struct {
		argv, wantManifestCommand []string
		wantDisplayed             string
	}{
		{
			[]string{"python3", "-m", "http.server", "{port}"}, []string{"python3", "-m", "http.server", "{port}"},
			"python3 -m http.server $PORT",
		},
		{
			[]string{"npm start -- --port $PORT"}, []string{"sh", "-c", "npm start -- --port $PORT"},
			"npm start -- --port $PORT",
		},
		{[]string{"echo", "${HOME}", "it's"}, []string{"echo", "${HOME}", "it's"}, `echo '${HOME}' 'it'\''s'`},
	} {
		app, err := Detect(dir, c.argv, nil)
		if err != nil {
			t.Fatal(err)
		}
		f := mustReadManifest(t, dir, app).Functions[0]
		if !slices.Equal(f.Command, c.wantManifestCommand) {
			t.Errorf("command for %q = %q, want %q", c.argv, f.Command, c.wantManifestCommand)
		}
		if f.Name != "shop" {
			t.Errorf("function name for %q = %q, want shop", c.argv, f.Name)
		}
		if want := (Function{"shop", c.wantDisplayed, "the command line"}); app.Functions[0] != want {
			t.Errorf("%q is shown as %+v", c.argv, app.Functions[0])
		}
	}
	if _, err := Detect(dir, []string{"a\x00b"}, nil); err == nil {
		t.Error("a NUL byte in a command was accepted")
	}
}

func TestProcfileEntriesBecomeProcessesAndJobs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{
		"Procfile": "# ours\nweb: node web.js\nWorker: node w.js ${port} {port}\nworker: x\nq: x\nrelease: ./migrate\n",
		".env":     "SECRET=hunter2\n",
	}.write(t, dir)
	app, err := Detect(dir, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := mustReadManifest(t, dir, app)
	var names []string
	for _, p := range m.Processes {
		names = append(names, p.Name)
		if got := p.Environment["SECRET"]; got != "hunter2" {
			t.Errorf("SECRET of process %s = %q, want hunter2 from .env", p.Name, got)
		}
		if !p.AutoPort {
			t.Errorf("AutoPort of process %s = false, want true", p.Name)
		}
	}
	// Names are lowercased. Duplicates get a number, and names under three characters a suffix.
	if want := []string{"worker", "worker-2", "q-process"}; !slices.Equal(names, want) {
		t.Errorf("processes = %q, want %q", names, want)
	}
	if got := m.Functions[0].Environment["SECRET"]; got != "hunter2" {
		t.Errorf("SECRET of the function = %q, want hunter2 from .env", got)
	}
	// The job's command is `sh -c ./migrate`.
	if j := m.Jobs; len(j) != 1 || j[0].Name != "release" || j[0].Command[2] != `./migrate "$@"` {
		t.Errorf("Jobs = %+v, want only release, which runs ./migrate with the arguments", j)
	}
	if strings.Contains(string(app.Manifest), "hunter2") {
		t.Error("the generated manifest contains a secret from .env")
	}
}

// In a shell command, {port} is ordinary text, and must not be expanded as a manifest placeholder.
func TestPlaceholdersInShellCommandsStayLiteral(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	line := `port=a; set -- "b c" {port} ${port} $${port}; IFS=:; for x in "$@" {replica}; do printf '[%s]' "$x"; done`
	app, err := Detect(dir, []string{line}, nil)
	if err != nil {
		t.Fatal(err)
	}
	command := mustReadManifest(t, dir, app).Functions[0].Command
	for i, word := range command {
		// Expand as the supervisor would for port 5000 and replica index 7.
		command[i] = manifest.Expand(word, 5000, 7)
	}
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	want := regexp.MustCompile(`^\[b c\]\[\{port\}\]\[a\]\[[0-9]+\{port\}\]\[\{replica\}\]$`)
	if err != nil || !want.Match(out) {
		t.Errorf("output of %q = %q, %v, want a match for %v", command, out, err, want)
	}
}

func TestApplicationNameIsDerivedFromProject(t *testing.T) {
	t.Parallel()
	for dirName, want := range map[string]string{
		// Names have 3 to 63 characters, so short ones get "-app". With no usable character, the name is
		// "my-app".
		"My App": "my-app", "café_été": "cafe-ete", "ui": "ui-app", "日本": "my-app", "--x--": "x-app", "a.b": "a-b",
		strings.Repeat("long-", 20): strings.Repeat("long-", 12) + "lon",
	} {
		dir := filepath.Join(t.TempDir(), dirName)
		files{"index.html": ""}.write(t, dir)
		app, err := Detect(dir, nil, nil)
		if err != nil || app.Functions[0].Name != want {
			t.Errorf("%q: %+v, %v, expected %s", dirName, app.Functions, err, want)
			continue
		}
		mustReadManifest(t, dir, app)
	}
	for nameJSON, want := range map[string]string{`"@team/web"`: "web", `"shop"`: "shop", `7`: "folder", `""`: "folder"} {
		dir := filepath.Join(t.TempDir(), "folder")
		files{"index.html": "", "package.json": `{"name":` + nameJSON + `}`}.write(t, dir)
		if app, err := Detect(dir, nil, nil); err != nil || app.Functions[0].Name != want {
			t.Errorf("%s: %+v, %v, expected %s", nameJSON, app.Functions, err, want)
		}
	}
}
