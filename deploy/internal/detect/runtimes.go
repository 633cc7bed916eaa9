package detect

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// jsonCommentPattern and trailingCommaPattern match what JSONC adds to JSON. They also match strings, which they
	// capture, so that those can be kept.
	jsonCommentPattern   = lazyregexp.MustCompile(`("(?:[^"\\]|\\.)*")|//.*|(?s:/\*.*?\*/)`)
	trailingCommaPattern = lazyregexp.MustCompile(`("(?:[^"\\]|\\.)*")|,\s*([}\]])`)
	// fetchHandlerPattern matches a module that exports a server for Bun or `deno serve` to run.
	fetchHandlerPattern = lazyregexp.MustCompile(`(?s)export\s+default\s*\{.*\bfetch\b|new Hono\b.*export\s+default\b`)
	bunAPIPattern       = lazyregexp.MustCompile(`\bBun\.serve\b|from\s*["']bun(?::\w+)?["']`)
	denoAPIPattern      = lazyregexp.MustCompile(`\bDeno\.(?:serve|ServeDefaultExport)\b`)
)

// ifInstalled limits a detector to commands whose program is installed, so that the later detectors get their turn.
func ifInstalled(detector func(project) (*startCommand, error)) func(project) (*startCommand, error) {
	return func(pr project) (*startCommand, error) {
		command, err := detector(pr)
		if command != nil && !pr.isInstalled(command.argv[0]) {
			return nil, nil
		}
		return command, err
	}
}

// detectDeno returns the command that runs the `start` or `dev` task of a Deno project, or else its server file.
func detectDeno(pr project) (*startCommand, error) {
	configFile, tasks := pr.readDenoTasks()
	order := []string{"start", "dev"}
	if strings.Contains(asString(tasks.Scripts["start"]), "_fresh/") && !pr.hasDir("_fresh") { // Fresh's build
		slices.Reverse(order)
	}
	for _, name := range order {
		if _, exists := tasks.Scripts[name]; exists && !tasks.onlyBuildsAssets(name) {
			return &startCommand{argv: []string{"deno", "task", name}, detectedFrom: configFile}, nil
		}
	}
	file := pr.findServerFile()
	source := pr.readFile(file)
	if file == "" || (configFile == "" && !denoAPIPattern.MatchString(source)) {
		return nil, nil
	}
	argv := []string{"deno", "run"}
	if !serverCodePattern.MatchString(source) {
		argv = []string{"deno", "serve", "--host", "127.0.0.1", "--port", "{port}"}
	}
	// Without a terminal, Deno cannot ask for permissions. A project that needs others has a task.
	return &startCommand{argv: append(argv, "--allow-net", "--allow-env", "--allow-read=.", file), detectedFrom: file}, nil
}

// readDenoTasks returns the name of Deno's configuration file, or "" if there is none, and its tasks as scripts.
func (pr project) readDenoTasks() (file string, tasks packageJSON) {
	for _, name := range []string{"deno.json", "deno.jsonc"} {
		if !pr.hasFile(name) {
			continue
		}
		var config struct {
			Tasks map[string]any `json:"Tasks"`
		}
		text := trailingCommaPattern.ReplaceAllString(jsonCommentPattern.ReplaceAllString(pr.readFile(name), "$1"), "$1$2")
		_ = json.Unmarshal([]byte(text), &config) // Deno reports syntax errors
		for task, value := range config.Tasks {
			if fields, ok := value.(map[string]any); ok {
				config.Tasks[task] = fields["command"]
			}
		}
		return name, packageJSON{Scripts: config.Tasks}
	}
	return "", packageJSON{}
}

// detectBun returns the command that runs the server file of a Bun project without scripts.
func detectBun(pr project) (*startCommand, error) {
	p := pr.readPackageJSON()
	file := pr.findServerFile(asString(p.Module), asString(p.Main))
	if file == "" || (!pr.usesBun(p) && !bunAPIPattern.MatchString(pr.readFile(file))) {
		return nil, nil
	}
	return &startCommand{argv: []string{"bun", "run", file}, detectedFrom: file + ", Bun"}, nil
}

// detectBunMainFile is like detectBun, for a main file that leaves the server to the modules that it imports.
func detectBunMainFile(pr project) (*startCommand, error) {
	p := pr.readPackageJSON()
	for _, file := range []string{asString(p.Module), "index.ts"} {
		if filepath.IsLocal(file) && pr.hasFile(file) && pr.usesBun(p) {
			return &startCommand{argv: []string{"bun", "run", file}, detectedFrom: file + ", Bun"}, nil
		}
	}
	return nil, nil
}

func (pr project) usesBun(p packageJSON) bool {
	return pr.hasFile("bunfig.toml") || p.DevDependencies["@types/bun"] != nil ||
		slices.Contains(pr.packageManagers(), "bun")
}

// needsBun reports whether Node cannot run the main file of a package, but Bun can. Many projects use Bun only to
// install their dependencies.
func (pr project) needsBun(p packageJSON, file string) bool {
	source := pr.readFile(file)
	isUnfitForNode := !pr.isInstalled("node") || strings.HasPrefix(filepath.Ext(file), ".ts") ||
		(fetchHandlerPattern.MatchString(source) && !serverCodePattern.MatchString(source))
	return bunAPIPattern.MatchString(source) || (pr.usesBun(p) && pr.isInstalled("bun") && isUnfitForNode)
}

// findServerFile returns the first of the given and the usual entry files that has the code of a server, or "".
func (pr project) findServerFile(names ...string) string {
	for _, base := range []string{"main", "index", "server", "app", "src/main", "src/index", "src/server"} {
		names = append(names, base+".ts", base+".tsx", base+".js")
	}
	for _, name := range names {
		if !filepath.IsLocal(name) {
			continue
		}
		if source := pr.readFile(name); serverCodePattern.MatchString(source) || fetchHandlerPattern.MatchString(source) {
			return name
		}
	}
	return ""
}
