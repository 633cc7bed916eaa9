package detect

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// hasActiveEnvironment reports whether the user has activated a Python environment. Conda activates base in every
// shell by default, so base is not a choice.
func (f folder) hasActiveEnvironment() bool {
	return f.variable("VIRTUAL_ENV") != "" || f.variable("CONDA_PREFIX") != "" && f.variable("CONDA_DEFAULT_ENV") != "base"
}

// virtualenv is the folder's own virtual environment, unless one is active.
func (f folder) virtualenv() string {
	if f.hasActiveEnvironment() {
		return ""
	}
	for _, dir := range []string{".venv", "venv"} {
		if f.has(dir + "/bin/python") {
			return dir
		}
	}
	return ""
}

// activated is a line for the shell that has the programs of the folder's own virtual environment.
func (f folder) activated(command string) string {
	if env := f.virtualenv(); env != "" && f.has(env+"/bin/activate") {
		return ". " + env + "/bin/activate; " + command
	}
	return command
}

// interpreter returns the command for the Python that has the application's libraries.
func (f folder) interpreter() []string {
	if env := f.virtualenv(); env != "" {
		return []string{env + "/bin/python"}
	}
	for _, tool := range []struct{ name, lockFile string }{{"uv", "uv.lock"}, {"poetry", "poetry.lock"}, {"pipenv", "Pipfile.lock"}} {
		if f.has(tool.lockFile) && f.installed(tool.name) && !f.hasActiveEnvironment() {
			return []string{tool.name, "run", "python"}
		}
	}
	if f.variable("VIRTUAL_ENV") == "" && f.installed("python3") || !f.installed("python") {
		return []string{"python3"}
	}
	return []string{"python"}
}

// django starts Django's own server, without the second process that looks for changed files.
func django(f folder) (*way, error) {
	if !strings.Contains(f.read("manage.py"), "django") {
		return nil, nil
	}
	return &way{
		command: append(f.interpreter(), "manage.py", "runserver", "--noreload", "{port}"),
		because: "manage.py, Django",
	}, nil
}

var (
	imported = regexp.MustCompile(`(?m)^\s*(?:from|import)\s+([A-Za-z0-9_]+)`)
	asgi     = regexp.MustCompile(`(?m)^([A-Za-z_]\w*)\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?(?:FastAPI|Starlette|Quart)\(`)
	flask    = regexp.MustCompile(
		`(?m)^(?:[A-Za-z_]\w*\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?Flask\(|def (?:create_app|make_app)\()`,
	)
	byItself = regexp.MustCompile(`(?ms)^if __name__ ==.*\brun\(`)
)

// frameworks of Python, by the name of the module that an application imports. serves is how a file serves by itself
// where its framework has no command that does.
var frameworks = []struct {
	module, name string
	serves       string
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

// python starts an application of a framework. Its file has one of the usual names, or is the only one that has such
// an application.
func python(f folder) (*way, error) {
	usual := []string{"app.py", "main.py", "wsgi.py", "asgi.py", "server.py", "app/main.py", "app/__init__.py"}
	for _, name := range usual {
		if w := f.pythonFile(name); w != nil {
			return w, nil
		}
	}
	others := f.files(".", ".py")
	for _, dir := range f.folders(".") {
		others = append(others, dir+"/__init__.py")
	}
	var found *way
	var names []string
	for _, name := range others {
		if slices.Contains(usual, name) {
			continue
		}
		if w := f.pythonFile(name); w != nil {
			found, names = w, append(names, name)
		}
	}
	if len(names) > 1 {
		return nil, fmt.Errorf("%s are web applications: say which one to start, as in `slimfaas up -- %s %s`",
			strings.Join(names, " and "), strings.Join(f.interpreter(), " "), names[0])
	}
	return found, nil
}

// pythonFile starts the application in a file, if there is one, as the manual of its framework says.
func (f folder) pythonFile(name string) *way {
	text := f.read(name)
	imports := map[string]bool{}
	for _, m := range imported.FindAllStringSubmatch(text, -1) {
		imports[m[1]] = true
	}
	module := strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(name, ".py"), "/__init__"), "/", ".")
	for _, framework := range frameworks {
		if !imports[framework.module] {
			continue
		}
		var words []string
		app := asgi.FindStringSubmatch(text)
		switch {
		case framework.serves != "" && strings.Contains(text, framework.serves),
			framework.serves == "" && byItself.MatchString(text):
			words = []string{name}
			if strings.Contains(name, "/") {
				words = []string{"-m", module}
			}
		case app != nil:
			words = []string{"-m", "uvicorn", module + ":" + app[1], "--port", "{port}"}
		case framework.module == "flask" && flask.MatchString(text):
			words = []string{"-m", "flask", "--app", module, "run", "--port", "{port}"}
		case framework.module == "streamlit":
			words = []string{"-m", "streamlit", "run", name, "--server.headless", "true", "--server.port", "{port}"}
		default:
			continue
		}
		return &way{command: append(f.interpreter(), words...), because: name + ", " + framework.name}
	}
	return nil
}
