package detect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// packageJSON holds the fields of a package.json that detection uses. Values have type any, so that one of an
// unexpected type does not fail the decoding.
type packageJSON struct {
	Name            any            `json:"Name"`
	Main            any            `json:"Main"`
	Module          any            `json:"Module"`
	PackageManager  any            `json:"PackageManager"`
	Scripts         map[string]any `json:"Scripts"`
	Dependencies    map[string]any `json:"Dependencies"`
	DevDependencies map[string]any `json:"DevDependencies"`
}

// detectNode returns the command that runs the `start` or `dev` script of the package.json in the project
// directory pr, or else its main file. It returns nil if there is neither. It skips a script that only builds
// assets, because such a script belongs to an application in another language, which is detected separately.
func detectNode(pr project) (*startCommand, error) { return pr.nodeStartCommand(true) }

// detectNodeIncludingAssetScripts is like detectNode, but also accepts a script that seems only to build
// assets. It is tried last: if the project has no other application, a plugin of the build tool may serve the
// site.
func detectNodeIncludingAssetScripts(pr project) (*startCommand, error) {
	return pr.nodeStartCommand(false)
}

// nodeStartCommand returns the start command from package.json, or nil if there is none. If skipAssetScripts
// is true, it ignores scripts that only build assets such as CSS.
func (pr project) nodeStartCommand(skipAssetScripts bool) (*startCommand, error) {
	const name = "package.json"
	text := pr.readFile(name)
	if text == "" {
		return nil, nil
	}
	var p packageJSON
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("reading %s: %s%w", name, jsonErrorLinePrefix(err, text), err)
	}
	isUsableScript := func(script string) bool {
		return asString(p.Scripts[script]) != "" && (!skipAssetScripts || !p.onlyBuildsAssets(script))
	}
	manager := pr.choosePackageManager()
	command := &startCommand{detectedFrom: name}
	switch {
	case isUsableScript("start") && isUsableScript("dev") && pr.startScriptNeedsMissingBuild(p):
		command.argv = []string{manager, "run", "dev"}
		command.detectedFrom = name + ", no production build"
	case isUsableScript("start"):
		command.argv = map[string][]string{"bun": {"bun", "run", "start"}, "deno": {"deno", "task", "start"}}[manager]
		if command.argv == nil {
			command.argv = []string{manager, "start"}
		}
	case pr.hasFile("artisan") || pr.hasFile("bin/rails") || pr.hasFile("manage.py"):
		return nil, nil // in a Laravel, Rails or Django project, `dev` only builds the assets
	case isUsableScript("dev"):
		command.argv = []string{manager, "run", "dev"}
	case asString(p.Scripts["start"])+asString(p.Scripts["dev"]) != "":
		return nil, nil // the scripts only build assets
	default:
		file := pr.mainFile(p)
		if file == "" || denoAPIPattern.MatchString(pr.readFile(file)) {
			return nil, nil
		}
		command.argv = []string{"node", file}
		if pr.needsBun(p, file) {
			command.argv = []string{"bun", "run", file}
		}
	}
	if len(p.Dependencies)+len(p.DevDependencies) > 0 && !pr.hasNodeModules() {
		return nil, errors.New(
			"the dependencies in package.json are not installed: run `" + manager + " install` first",
		)
	}
	if p.Dependencies["react-scripts"] != nil || p.DevDependencies["react-scripts"] != nil {
		// otherwise react-scripts opens a browser at every cold start
		command.environment = map[string]string{"BROWSER": "none"}
	}
	return command, nil
}

// jsonErrorLinePrefix returns a prefix such as "line 3: " for a JSON error that has an offset, and "" otherwise.
func jsonErrorLinePrefix(err error, text string) string {
	offset := int64(0)
	if jsonErr := (*json.SyntaxError)(nil); errors.As(err, &jsonErr) {
		offset = jsonErr.Offset
	} else if jsonErr := (*json.UnmarshalTypeError)(nil); errors.As(err, &jsonErr) {
		offset = jsonErr.Offset
	}
	if offset <= 0 || offset > int64(len(text)) {
		return ""
	}
	return fmt.Sprintf("line %d: ", 1+strings.Count(text[:offset], "\n"))
}

// readPackageJSON returns what can be read of package.json. The Node detector reports syntax errors.
func (pr project) readPackageJSON() (p packageJSON) {
	_ = json.Unmarshal([]byte(pr.readFile("package.json")), &p)
	return p
}

// choosePackageManager returns the program that runs the scripts: the project's package manager, or npm if it has
// none, or if npm is installed and that program is not.
func (pr project) choosePackageManager() string {
	hasNPM := pr.isInstalled("npm")
	for _, name := range pr.packageManagers() {
		if slices.Contains([]string{"npm", "pnpm", "yarn", "bun"}, name) && (pr.isInstalled(name) || !hasNPM) {
			return name
		}
	}
	if !hasNPM && pr.hasFile("deno.lock") { // tools such as Netlify's also write this file into npm projects
		return "deno"
	}
	return "npm"
}

// mainFile returns the file to run with node if there is no script, or "".
func (pr project) mainFile(p packageJSON) string {
	for _, name := range []string{cmp.Or(asString(p.Main), "index.js"), "server.js", "app.js", "index.js"} {
		if filepath.IsLocal(name) && pr.hasFile(name) && !pr.isBrowserScript(name) {
			return filepath.ToSlash(filepath.Clean(name))
		}
	}
	return ""
}

var (
	// scriptTagPattern captures the src attribute of an HTML script element.
	scriptTagPattern = lazyregexp.MustCompile(`(?i)<script\b[^>]*\ssrc\s*=\s*["']?([^"'\s>?#]+)`)
	// serverCodePattern matches JavaScript that starts an HTTP server or imports a server library.
	serverCodePattern = lazyregexp.MustCompile(
		`\.listen\(|createServer\(|\bserve\(|["'](?:express|fastify|koa|(?:node:)?https?)["']`)
)

// isBrowserScript reports whether index.html loads the file. A server may have the same name as a script that
// it serves from another directory, so a file that looks like a server does not count.
func (pr project) isBrowserScript(name string) bool {
	for _, tag := range scriptTagPattern.FindAllStringSubmatch(pr.readFile("index.html"), -1) {
		if path.Join("/", tag[1]) == path.Join("/", name) {
			return !serverCodePattern.MatchString(pr.readFile(name))
		}
	}
	return false
}

// hasNodeModules reports whether Node would find installed dependencies, in the project or, as in workspaces,
// in a parent directory.
func (pr project) hasNodeModules() bool {
	for dir := pr.dir; ; dir = filepath.Dir(dir) {
		// Yarn's Plug'n'Play mode writes .pnp.cjs instead of node_modules.
		for _, name := range []string{"node_modules", ".pnp.cjs"} {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				return true
			}
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// asString returns v if it is a string, and "" otherwise.
func asString(v any) string {
	text, _ := v.(string)
	return text
}
