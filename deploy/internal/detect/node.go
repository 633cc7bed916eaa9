package detect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// packageJSON holds the fields of a package.json that detection uses.
type packageJSON struct {
	Name            any            `json:"Name"`
	Main            any            `json:"Main"`
	PackageManager  any            `json:"PackageManager"`
	Scripts         map[string]any `json:"Scripts"`
	Dependencies    map[string]any `json:"Dependencies"`
	DevDependencies map[string]any `json:"DevDependencies"`
}

// detectNode starts the `start` or `dev` script of package.json, or else its main file. It skips a script
// that only builds assets, because that belongs to an application in another language, which another detector
// finds.
func detectNode(f project) (*startCommand, error) { return f.nodeApplication(true) }

// detectAssetScript is the last resort: without any other application, a plugin of the asset tool may serve the site.
func detectAssetScript(f project) (*startCommand, error) { return f.nodeApplication(false) }

func (pr project) nodeApplication(skipAssetScripts bool) (*startCommand, error) {
	const name = "package.json"
	text := pr.readFile(name)
	if text == "" {
		return nil, nil
	}
	var p packageJSON
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("reading %s: %s%w", name, jsonErrorLine(err, text), err)
	}
	usable := func(script string) bool {
		return asString(p.Scripts[script]) != "" && (!skipAssetScripts || !p.onlyBuildsAssets(script))
	}
	manager := pr.packageManager(p)
	w := &startCommand{evidence: name}
	switch {
	case usable("start") && usable("dev") && pr.startLacksBuild(p):
		w.argv, w.evidence = []string{manager, "run", "dev"}, name+", no production build"
	case usable("start"):
		w.argv = map[string][]string{"bun": {"bun", "run", "start"}}[manager]
		if w.argv == nil {
			w.argv = []string{manager, "start"}
		}
	case pr.hasFile("artisan") || pr.hasFile("bin/rails") || pr.hasFile("manage.py"):
		return nil, nil // `dev` builds the assets of another application
	case usable("dev"):
		w.argv = []string{manager, "run", "dev"}
	case asString(p.Scripts["start"])+asString(p.Scripts["dev"]) != "":
		return nil, nil // only assets
	default:
		file := pr.mainFile(p)
		if file == "" {
			return nil, nil
		}
		w.argv = []string{"node", file}
	}
	if len(p.Dependencies)+len(p.DevDependencies) > 0 && !pr.hasNodeModules() {
		return nil, errors.New(
			"the libraries that package.json names are not installed: type `" + manager + " install` first",
		)
	}
	if p.Dependencies["react-scripts"] != nil || p.DevDependencies["react-scripts"] != nil {
		w.environment = map[string]string{"BROWSER": "none"} // or it would open a browser at every wake
	}
	return w, nil
}

// jsonErrorLine returns a prefix such as "line 3: " for a JSON error that has an offset, and "" otherwise.
func jsonErrorLine(err error, text string) string {
	at := int64(0)
	if jsonErr := (*json.SyntaxError)(nil); errors.As(err, &jsonErr) {
		at = jsonErr.Offset
	} else if jsonErr := (*json.UnmarshalTypeError)(nil); errors.As(err, &jsonErr) {
		at = jsonErr.Offset
	}
	if at <= 0 || at > int64(len(text)) {
		return ""
	}
	return fmt.Sprintf("line %d: ", 1+strings.Count(text[:at], "\n"))
}

// packageManager returns the program that runs the scripts: the one that installed the dependencies.
func (pr project) packageManager(p packageJSON) string {
	declared, _, _ := strings.Cut(asString(p.PackageManager), "@")
	for _, m := range []struct{ name, file string }{
		{"pnpm", "pnpm-lock.yaml"}, {"yarn", "yarn.lock"}, {"bun", "bun.lock"}, {"bun", "bun.lockb"},
	} {
		if (declared == m.name || declared == "" && pr.hasFile(m.file)) && (pr.isInstalled(m.name) || !pr.isInstalled("npm")) {
			return m.name
		}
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
	scriptTag  = regexp.MustCompile(`(?i)<script\b[^>]*\ssrc\s*=\s*["']?([^"'\s>?#]+)`)
	serverCode = regexp.MustCompile(`\.listen\(|createServer\(|\bserve\(|["'](?:express|fastify|koa|(?:node:)?https?)["']`)
)

// isBrowserScript reports whether index.html loads the file. A server may have the same name as a script that
// it serves from another directory, so a file that looks like a server does not count.
func (pr project) isBrowserScript(name string) bool {
	for _, tag := range scriptTag.FindAllStringSubmatch(pr.readFile("index.html"), -1) {
		if path.Join("/", tag[1]) == path.Join("/", name) {
			return !serverCode.MatchString(pr.readFile(name))
		}
	}
	return false
}

// hasNodeModules reports whether Node would find installed dependencies, in the project or, as in workspaces,
// in a parent directory.
func (pr project) hasNodeModules() bool {
	for dir := pr.dir; ; dir = filepath.Dir(dir) {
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
