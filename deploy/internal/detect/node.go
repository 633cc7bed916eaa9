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

// packageJSON is what we read of a package.json.
type packageJSON struct {
	Name            any            `json:"Name"`
	Main            any            `json:"Main"`
	PackageManager  any            `json:"PackageManager"`
	Scripts         map[string]any `json:"Scripts"`
	Dependencies    map[string]any `json:"Dependencies"`
	DevDependencies map[string]any `json:"DevDependencies"`
}

// script starts what package.json says: its script `start` or `dev`, else its main file. A script that only builds
// assets belongs to an application in another language, which the other detectors find.
func script(f folder) (*way, error) { return f.nodeApplication(true) }

// detectAssetScript is the last resort: without any other application, a plugin of the asset tool may serve the site.
func detectAssetScript(f folder) (*way, error) { return f.nodeApplication(false) }

func (f folder) nodeApplication(skipAssetScripts bool) (*way, error) {
	const name = "package.json"
	text := f.read(name)
	if text == "" {
		return nil, nil
	}
	var p packageJSON
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("reading %s: %s%w", name, lineOf(err, text), err)
	}
	usable := func(script string) bool {
		return word(p.Scripts[script]) != "" && (!skipAssetScripts || !p.onlyBuildsAssets(script))
	}
	manager := f.manager(p)
	w := &way{because: name}
	switch {
	case usable("start") && usable("dev") && f.startLacksBuild(p):
		w.command, w.because = []string{manager, "run", "dev"}, name+", no production build"
	case usable("start"):
		w.command = map[string][]string{"bun": {"bun", "run", "start"}}[manager]
		if w.command == nil {
			w.command = []string{manager, "start"}
		}
	case f.has("artisan") || f.has("bin/rails") || f.has("manage.py"):
		return nil, nil // `dev` makes the styles and scripts of another application
	case usable("dev"):
		w.command = []string{manager, "run", "dev"}
	case word(p.Scripts["start"])+word(p.Scripts["dev"]) != "":
		return nil, nil // only assets
	default:
		file := f.mainFile(p)
		if file == "" {
			return nil, nil
		}
		w.command = []string{"node", file}
	}
	if len(p.Dependencies)+len(p.DevDependencies) > 0 && !f.modules() {
		return nil, errors.New(
			"the libraries that package.json names are not installed: type `" + manager + " install` first",
		)
	}
	if p.Dependencies["react-scripts"] != nil || p.DevDependencies["react-scripts"] != nil {
		w.environment = map[string]string{"BROWSER": "none"} // it would open one each time it wakes
	}
	return w, nil
}

// lineOf says where in a text of JSON an error is, if the error knows.
func lineOf(err error, text string) string {
	at := int64(0)
	if wrong := (*json.SyntaxError)(nil); errors.As(err, &wrong) {
		at = wrong.Offset
	} else if wrong := (*json.UnmarshalTypeError)(nil); errors.As(err, &wrong) {
		at = wrong.Offset
	}
	if at <= 0 || at > int64(len(text)) {
		return ""
	}
	return fmt.Sprintf("line %d: ", 1+strings.Count(text[:at], "\n"))
}

// manager is the program that runs the scripts: the one that installed the libraries.
func (f folder) manager(p packageJSON) string {
	said, _, _ := strings.Cut(word(p.PackageManager), "@")
	for _, m := range []struct{ name, file string }{
		{"pnpm", "pnpm-lock.yaml"}, {"yarn", "yarn.lock"}, {"bun", "bun.lock"}, {"bun", "bun.lockb"},
	} {
		if (said == m.name || said == "" && f.has(m.file)) && (f.installed(m.name) || !f.installed("npm")) {
			return m.name
		}
	}
	return "npm"
}

// mainFile is what people start by hand when no script does.
func (f folder) mainFile(p packageJSON) string {
	for _, name := range []string{cmp.Or(word(p.Main), "index.js"), "server.js", "app.js", "index.js"} {
		if filepath.IsLocal(name) && f.has(name) && !f.isBrowserScript(name) {
			return filepath.ToSlash(filepath.Clean(name))
		}
	}
	return ""
}

var (
	scriptTag  = regexp.MustCompile(`(?i)<script\b[^>]*\ssrc\s*=\s*["']?([^"'\s>?#]+)`)
	serverCode = regexp.MustCompile(`\.listen\(|createServer\(|\bserve\(|["'](?:express|fastify|koa|(?:node:)?https?)["']`)
)

// isBrowserScript reports whether index.html loads the file. A server may share its name with a script that it serves
// from another folder, so a file that looks like a server is none.
func (f folder) isBrowserScript(name string) bool {
	for _, tag := range scriptTag.FindAllStringSubmatch(f.read("index.html"), -1) {
		if path.Join("/", tag[1]) == path.Join("/", name) {
			return !serverCode.MatchString(f.read(name))
		}
	}
	return false
}

// modules says whether Node would find libraries: here or in a folder above, where workspaces have them.
func (f folder) modules() bool {
	for dir := f.dir; ; dir = filepath.Dir(dir) {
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

// word is v if it is a text.
func word(v any) string {
	text, _ := v.(string)
	return text
}
