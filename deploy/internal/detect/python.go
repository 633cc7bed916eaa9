package detect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// hasActivatedPythonEnv reports whether the user has activated a Python environment. Conda's "base"
// environment does not count, because Conda activates it in every shell by default.
func (pr project) hasActivatedPythonEnv() bool {
	return pr.getenv("VIRTUAL_ENV") != "" || (pr.getenv("CONDA_PREFIX") != "" && pr.getenv("CONDA_DEFAULT_ENV") != "base")
}

// virtualenvDir returns the directory of the project's virtual environment. It returns "" if there is none, or
// if the user has activated one.
func (pr project) virtualenvDir() string {
	if pr.hasActivatedPythonEnv() {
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
	if env := pr.virtualenvDir(); env != "" && pr.hasFile(env+"/bin/activate") {
		return ". " + env + "/bin/activate; " + command
	}
	return command
}

// pythonCommand returns the command for the Python that has the application's libraries.
func (pr project) pythonCommand() []string {
	if env := pr.virtualenvDir(); env != "" {
		return []string{env + "/bin/python"}
	}
	for _, tool := range []struct{ name, lockFile string }{
		{"uv", "uv.lock"}, {"poetry", "poetry.lock"}, {"pipenv", "Pipfile.lock"},
	} {
		if pr.hasFile(tool.lockFile) && pr.isInstalled(tool.name) && !pr.hasActivatedPythonEnv() {
			return []string{tool.name, "run", "python"}
		}
	}
	if (pr.getenv("VIRTUAL_ENV") == "" && pr.isInstalled("python3")) || !pr.isInstalled("python") {
		return []string{"python3"}
	}
	return []string{"python"}
}

// detectDjango returns the command for Django's development server, without its auto-reloader process, or nil
// if the project does not use Django. Here and below, {port} is a placeholder for the port that the
// application is assigned when it starts.
func detectDjango(pr project) (*startCommand, error) {
	if !strings.Contains(pr.readFile("manage.py"), "django") {
		return nil, nil
	}
	return &startCommand{
		argv:         append(pr.pythonCommand(), "manage.py", "runserver", "--noreload", "{port}"),
		detectedFrom: "manage.py, Django",
	}, nil
}

var (
	// pythonImportPattern captures the top-level module of an import statement.
	pythonImportPattern = lazyregexp.MustCompile(`(?m)^\s*(?:from|import)\s+([A-Za-z0-9_]+)`)
	// streamlitImportPattern also finds the import in a list, or after a semicolon.
	streamlitImportPattern = lazyregexp.MustCompile(`(?m)(?:^|;)\s*import\s+(?:[\w. ]+,\s*)*streamlit\b`)
	// asgiAppPattern captures the variable in an assignment such as `app = FastAPI()`.
	asgiAppPattern = lazyregexp.MustCompile(
		`(?m)^([A-Za-z_]\w*)\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?(?:FastAPI|Starlette|Quart)\(`)
	// flaskAppPattern matches an assignment such as `app = Flask(…)`, or a factory function that Flask
	// calls.
	flaskAppPattern = lazyregexp.MustCompile(
		`(?m)^(?:[A-Za-z_]\w*\s*(?::[^=\n]*)?=\s*(?:[\w.]+\.)?Flask\(|def (?:create_app|make_app)\()`,
	)
	// mainRunsServerPattern matches an `if __name__ == "__main__"` block that calls run.
	mainRunsServerPattern = lazyregexp.MustCompile(`(?ms)^if __name__ ==.*\brun\(`)
	// mainRunsStreamlitPattern matches such a block if it launches Streamlit, and not just the page's own code.
	mainRunsStreamlitPattern = lazyregexp.MustCompile(`(?ms)^if __name__ ==.*(?:\bbootstrap\.run\(|["']streamlit["' ])`)
)

// pythonFrameworks lists the frameworks by the module that an application imports. serveCall is the source
// text with which an application starts its own server. It is empty for frameworks that are normally started
// by a separate command, such as uvicorn or `flask run`.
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

// detectPython returns the start command for an application of a Python web framework, or nil if it finds
// none. The application's file must have a conventional name, or be the only file that contains an
// application.
func detectPython(pr project) (*startCommand, error) {
	conventionalFiles := []string{"app.py", "main.py", "wsgi.py", "asgi.py", "server.py", "app/main.py", "app/__init__.py"}
	for _, name := range conventionalFiles {
		if command := pr.commandForPythonFile(name); command != nil {
			return command, nil
		}
	}
	otherFiles := pr.listFiles(".", ".py")
	for _, dir := range pr.listDirs(".") {
		otherFiles = append(otherFiles, dir+"/__init__.py")
	}
	var found *startCommand
	var appFiles []string
	for _, name := range otherFiles {
		if slices.Contains(conventionalFiles, name) {
			continue
		}
		if command := pr.commandForPythonFile(name); command != nil {
			found, appFiles = command, append(appFiles, name)
		}
	}
	if len(appFiles) > 1 {
		return nil, fmt.Errorf("%s are web applications: choose one, as in `slimfaas up -- %s %s`",
			strings.Join(appFiles, " and "), strings.Join(pr.pythonCommand(), " "), appFiles[0])
	}
	return found, nil
}

// commandForPythonFile returns the command that the framework's manual recommends for the application in a
// file, or nil if the file has none.
func (pr project) commandForPythonFile(name string) *startCommand {
	text := pr.readFile(name)
	imports := map[string]bool{}
	for _, m := range pythonImportPattern.FindAllStringSubmatch(text, -1) {
		imports[m[1]] = true
	}
	imports["streamlit"] = imports["streamlit"] || streamlitImportPattern.MatchString(text)
	module := strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(name, ".py"), "/__init__"), "/", ".")
	for _, framework := range pythonFrameworks {
		if !imports[framework.module] {
			continue
		}
		var args []string
		asgiMatch := asgiAppPattern.FindStringSubmatch(text)
		switch {
		case framework.serveCall != "" && strings.Contains(text, framework.serveCall),
			framework.serveCall == "" && startsOwnServer(framework.module, text):
			args = []string{name}
			if strings.Contains(name, "/") {
				args = []string{"-m", module}
			}
		case asgiMatch != nil:
			args = []string{"-m", "uvicorn", module + ":" + asgiMatch[1], "--port", "{port}"}
		case framework.module == "flask" && flaskAppPattern.MatchString(text):
			args = []string{"-m", "flask", "--app", module, "run", "--port", "{port}"}
		case framework.module == "streamlit":
			args = []string{"-m", "streamlit", "run", name, "--server.headless", "true", "--server.port", "{port}"}
		default:
			continue
		}
		return &startCommand{argv: append(pr.pythonCommand(), args...), detectedFrom: name + ", " + framework.name}
	}
	return nil
}

// startsOwnServer reports whether running a file that imports a framework's module starts the server.
func startsOwnServer(module, text string) bool {
	if module == "streamlit" && !mainRunsStreamlitPattern.MatchString(text) {
		return false
	}
	return mainRunsServerPattern.MatchString(text)
}
