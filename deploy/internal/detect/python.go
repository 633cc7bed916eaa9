package detect

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// hasActiveEnvironment reports whether the user has activated a Python environment. Conda activates base in every
// shell by default, so base is not a choice.
func (pr project) hasActiveEnvironment() bool {
	return pr.getenv("VIRTUAL_ENV") != "" || pr.getenv("CONDA_PREFIX") != "" && pr.getenv("CONDA_DEFAULT_ENV") != "base"
}

// virtualenv returns the directory of the project's virtual environment. It returns "" if there is none, or
// if the user has activated one.
func (pr project) virtualenv() string {
	if pr.hasActiveEnvironment() {
		return ""
	}
	for _, dir := range []string{".venv", "venv"} {
		if pr.hasFile(dir + "/bin/python") {
			return dir
		}
	}
	return ""
}

// withVirtualenv prefixes a shell command with the activation of the project's virtual environment, if it has
// one.
func (pr project) withVirtualenv(command string) string {
	if env := pr.virtualenv(); env != "" && pr.hasFile(env+"/bin/activate") {
		return ". " + env + "/bin/activate; " + command
	}
	return command
}

// pythonCommand returns the command for the Python that has the application's libraries.
func (pr project) pythonCommand() []string {
	if env := pr.virtualenv(); env != "" {
		return []string{env + "/bin/python"}
	}
	for _, tool := range []struct{ name, lockFile string }{
		{"uv", "uv.lock"}, {"poetry", "poetry.lock"}, {"pipenv", "Pipfile.lock"},
	} {
		if pr.hasFile(tool.lockFile) && pr.isInstalled(tool.name) && !pr.hasActiveEnvironment() {
			return []string{tool.name, "run", "python"}
		}
	}
	if pr.getenv("VIRTUAL_ENV") == "" && pr.isInstalled("python3") || !pr.isInstalled("python") {
		return []string{"python3"}
	}
	return []string{"python"}
}

// detectDjango starts Django's development server without its auto-reloader process.
func detectDjango(f project) (*startCommand, error) {
	if !strings.Contains(f.readFile("manage.py"), "django") {
		return nil, nil
	}
	return &startCommand{
		argv:     append(f.pythonCommand(), "manage.py", "runserver", "--noreload", "{port}"),
		evidence: "manage.py, Django",
	}, nil
}

var (
	pythonImport = regexp.MustCompile(`(?m)^\s*(?:from|import)\s+([A-Za-z0-9_]+)`)
	asgiApp      = regexp.MustCompile(`(?m)^([A-Za-z_]\w*)\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?(?:FastAPI|Starlette|Quart)\(`)
	flaskApp     = regexp.MustCompile(
		`(?m)^(?:[A-Za-z_]\w*\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?Flask\(|def (?:create_app|make_app)\()`,
	)
	mainRunsServer = regexp.MustCompile(`(?ms)^if __name__ ==.*\brun\(`)
)

// pythonFrameworks lists the frameworks by the module that an application imports. For a framework without a
// launcher command, serveCall is the text that shows that a file starts its own server.
var pythonFrameworks = []struct {
	module, name string
	serveCall    string
}{
	{"fastapi", "FastAPI", ""},
	{"starlette", "Starlette", ""},
	{"quart", "Quart", ""},
	{"flask", "Flask", ""},
	{"streamlit", "Streamlit", ""},
	{"bottle", "Bottle", "run("},
	{"dash", "Dash", ".run("},
	{"gradio", "Gradio", ".launch("},
	{"nicegui", "NiceGUI", "ui.run("},
	{"aiohttp", "aiohttp", "run_app("},
	{"sanic", "Sanic", ".run("},
	{"tornado", "Tornado", ".listen("},
	{"cherrypy", "CherryPy", "quickstart("},
	{"http", "http.server", "serve_forever("},
}

// detectPython starts the application of a web framework. Its file must have a conventional name, or be the
// only one that contains an application.
func detectPython(f project) (*startCommand, error) {
	usual := []string{"app.py", "main.py", "wsgi.py", "asgi.py", "server.py", "app/main.py", "app/__init__.py"}
	for _, name := range usual {
		if w := f.commandForPythonFile(name); w != nil {
			return w, nil
		}
	}
	others := f.listFiles(".", ".py")
	for _, dir := range f.listDirs(".") {
		others = append(others, dir+"/__init__.py")
	}
	var found *startCommand
	var names []string
	for _, name := range others {
		if slices.Contains(usual, name) {
			continue
		}
		if w := f.commandForPythonFile(name); w != nil {
			found, names = w, append(names, name)
		}
	}
	if len(names) > 1 {
		return nil, fmt.Errorf("%s are web applications: say which one to start, as in `slimfaas up -- %s %s`",
			strings.Join(names, " and "), strings.Join(f.pythonCommand(), " "), names[0])
	}
	return found, nil
}

// commandForPythonFile returns the command that the framework's manual recommends for the application in a
// file, or nil if the file has none.
func (pr project) commandForPythonFile(name string) *startCommand {
	text := pr.readFile(name)
	imports := map[string]bool{}
	for _, m := range pythonImport.FindAllStringSubmatch(text, -1) {
		imports[m[1]] = true
	}
	module := strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(name, ".py"), "/__init__"), "/", ".")
	for _, framework := range pythonFrameworks {
		if !imports[framework.module] {
			continue
		}
		var args []string
		app := asgiApp.FindStringSubmatch(text)
		switch {
		case framework.serveCall != "" && strings.Contains(text, framework.serveCall),
			framework.serveCall == "" && mainRunsServer.MatchString(text):
			args = []string{name}
			if strings.Contains(name, "/") {
				args = []string{"-m", module}
			}
		case app != nil:
			args = []string{"-m", "uvicorn", module + ":" + app[1], "--port", "{port}"}
		case framework.module == "flask" && flaskApp.MatchString(text):
			args = []string{"-m", "flask", "--app", module, "run", "--port", "{port}"}
		case framework.module == "streamlit":
			args = []string{"-m", "streamlit", "run", name, "--server.headless", "true", "--server.port", "{port}"}
		default:
			continue
		}
		return &startCommand{argv: append(pr.pythonCommand(), args...), evidence: name + ", " + framework.name}
	}
	return nil
}
