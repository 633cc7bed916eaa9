package detect

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	commandSeparatorPattern = lazyregexp.MustCompile(`[&|;\n]+`)
	envAssignmentPattern    = lazyregexp.MustCompile(`^\w+=`)
)

// scriptCommands splits a script of package.json into its commands, without leading variables and launchers
// such as npx. A command that runs other scripts is replaced by the commands of those scripts.
//
// This is not a shell parser: callers must assume that a command they do not recognize may do anything.
func (p packageJSON) scriptCommands(script string) []string {
	return p.appendCommands(nil, script, map[string]bool{})
}

// appendCommands appends the commands of a script, as described for scriptCommands, after those of the script
// that npm runs before it ("prestart" for "start"). seenScripts stops the recursion when scripts call each
// other.
func (p packageJSON) appendCommands(commands []string, script string, seenScripts map[string]bool) []string {
	if seenScripts[script] || asString(p.Scripts[script]) == "" {
		return commands
	}
	seenScripts[script] = true
	commands = p.appendCommands(commands, "pre"+script, seenScripts)
	for _, command := range commandSeparatorPattern.Split(asString(p.Scripts[script]), -1) {
		words := strings.Fields(strings.NewReplacer(`"`, "", `'`, "").Replace(command))
		for len(words) > 0 &&
			(envAssignmentPattern.MatchString(words[0]) ||
				slices.Contains([]string{"npx", "bunx", "cross-env", "env"}, words[0])) {
			words = words[1:]
		}
		if len(words) == 0 {
			continue
		}
		calledScripts := p.calledScripts(words)
		for _, name := range calledScripts {
			commands = p.appendCommands(commands, name, seenScripts)
		}
		if len(calledScripts) == 0 {
			words[0] = strings.TrimPrefix(strings.TrimPrefix(words[0], "./"), "node_modules/.bin/")
			commands = append(commands, strings.Join(words, " "))
		}
	}
	return commands
}

// calledScripts returns the scripts that a command such as `npm run css` or `run-p watch:*` runs.
func (p packageJSON) calledScripts(words []string) (scripts []string) {
	switch words[0] {
	case "npm", "pnpm", "yarn", "bun", "deno":
		if len(words) > 2 && (words[1] == "run" || words[1] == "task") {
			words = words[1:]
		}
		if len(words) == 2 && asString(p.Scripts[words[1]]) != "" {
			// Accept only the script's name, because further arguments could select the script of another
			// package.
			return words[1:]
		}
	case "run-p", "run-s", "npm-run-all":
		for _, pattern := range words[1:] {
			for _, name := range slices.Sorted(maps.Keys(p.Scripts)) {
				if matched, _ := path.Match(pattern, name); matched {
					scripts = append(scripts, name)
				}
			}
		}
	}
	return scripts
}

var (
	// assetToolPattern matches commands that compile assets and never serve them.
	assetToolPattern = lazyregexp.MustCompile(
		`^(?:encore|tailwindcss|tailwind|@tailwindcss/cli|postcss|sass|node-sass|lessc|tsc|babel|mix|vite build|` +
			`parcel (?:watch|build))(?:[ @]|$)`)
	// bundlerPattern matches bundlers, which serve only with an argument or a plugin for that.
	bundlerPattern = lazyregexp.MustCompile(`^(?:esbuild|webpack|rollup)(?: |$)`)
	// serverPluginPattern matches the names of dependencies that can make a bundler start a server.
	serverPluginPattern = lazyregexp.MustCompile(`serve|browser-sync|nodemon|plugin-run`)
)

// onlyBuildsAssets reports whether a script compiles styles and scripts, but does not serve the application.
func (p packageJSON) onlyBuildsAssets(script string) bool {
	dependencies := slices.Concat(slices.Collect(maps.Keys(p.Dependencies)), slices.Collect(maps.Keys(p.DevDependencies)))
	hasServerPlugin := slices.ContainsFunc(dependencies, serverPluginPattern.MatchString)
	commands := p.scriptCommands(script)
	for _, command := range commands {
		isBundlerWithoutServer := bundlerPattern.MatchString(command) && !strings.Contains(command, "serve") &&
			!hasServerPlugin
		if !assetToolPattern.MatchString(command) && !isBundlerWithoutServer {
			return false
		}
	}
	return len(commands) > 0
}

// productionServers are commands that only serve an existing build, with the paths where that build may be.
var productionServers = []struct {
	command   *lazyregexp.Regexp
	buildDirs []string
}{
	{lazyregexp.MustCompile(`\b(?:vinxi|solid-start) start\b`), []string{".output", "dist"}},
	{lazyregexp.MustCompile(`\bnux[ti] (?:start|preview)\b`), []string{".output", ".nuxt/dist/server"}},
	{lazyregexp.MustCompile(`\b(?:vite|astro) preview\b`), []string{"dist", "build", ".output", ".svelte-kit/output"}},
}

var (
	// mayBuildPattern matches a command that could create the build, or make the next command look for it elsewhere.
	mayBuildPattern = lazyregexp.MustCompile(`build|compile|^(?:cd|make|sh|bash)\b|\.sh\b`)
	// nextStartPattern captures the arguments of `next start`.
	nextStartPattern = lazyregexp.MustCompile(`\bnext start\b(.*)`)
	// reactRouterServePattern captures the build that `react-router-serve` or `remix-serve` is given.
	reactRouterServePattern = lazyregexp.MustCompile(`\b(?:react-router|remix)-serve ([\w./-]+)(?: |$)`)
	// nodeRunsFilePattern captures the file in a command such as `node dist/server.js`.
	nodeRunsFilePattern = lazyregexp.MustCompile(
		`^(?:node|bun)(?: --[\w-]+=\S+| --enable-source-maps)* (\.?[\w/][\w./-]*|\./[\w./-]+)$`)
	// frameworkBuildPattern captures the framework in a command such as `next build`.
	frameworkBuildPattern = lazyregexp.MustCompile(
		`\b(next|react-router|remix|vinxi|nuxt|nuxi|astro|vite) (?:vite:)?build\b`)
	nextImportPattern = lazyregexp.MustCompile(`['"]next['"]`)
	// nextDistDirPattern matches Next.js's setting for the build directory, and captures it if it is a
	// literal.
	nextDistDirPattern = lazyregexp.MustCompile(`\bdistDir\b(?:\s*:\s*['"]([^'"]+)['"])?`)
)

// startScriptNeedsMissingBuild reports whether the start script serves a production build that does not
// exist. If that is uncertain, it returns false.
func (pr project) startScriptNeedsMissingBuild(p packageJSON) bool {
	commands := p.scriptCommands("start")
	if len(commands) == 1 && pr.runsMissingFile(commands[0], asString(p.Scripts["start"])) {
		return true
	}
	for _, command := range commands {
		if pr.commandNeedsMissingBuild(p, command) {
			return true
		}
		if mayBuildPattern.MatchString(command) {
			return false
		}
	}
	return false
}

var (
	// runsFilePattern captures the runtime and the file in a command such as `node -r dotenv/config dist/main --flag`.
	runsFilePattern = lazyregexp.MustCompile(
		`^(node|bun(?: run)?)(?: --[\w-]+=\S+| (?:-r|--require|--import|--env-file) \S+|` +
			` --(?:enable-source-maps|inspect|no-[\w-]+|trace-(?:warnings|deprecation)))* ([\w.][\w./-]*)(?: |$)`)
	// loaderPattern matches what lets a runtime load another source file than the one that it is given.
	loaderPattern = lazyregexp.MustCompile(`\bbun\b|(?: -r|--require|--import|loader)[ =]`)
)

// runsMissingFile reports whether a command of script only runs a file of the project that does not exist.
func (pr project) runsMissingFile(command, script string) bool {
	m := runsFilePattern.FindStringSubmatch(command)
	// A bare word may be a subcommand, or a program in node_modules.
	if m == nil || !strings.ContainsAny(m[2], "./") || !filepath.IsLocal(m[2]) {
		return false
	}
	file := m[2]
	candidates := []string{file, file + ".js", file + ".json", file + ".node"}
	if loaderPattern.MatchString(script + " " + command) {
		for _, extension := range []string{".ts", ".tsx", ".mts", ".cts", ".jsx", ".mjs", ".cjs"} {
			candidates = append(candidates, file+extension, strings.TrimSuffix(file, path.Ext(file))+extension)
		}
	}
	return !slices.ContainsFunc(candidates, pr.exists)
}

// commandNeedsMissingBuild is like startScriptNeedsMissingBuild, for one command of the start script.
func (pr project) commandNeedsMissingBuild(p packageJSON, command string) bool {
	if m := nextStartPattern.FindStringSubmatch(command); m != nil {
		// An argument may be the project's directory.
		return !slices.ContainsFunc(append(strings.Fields(m[1]), "."), pr.hasNextBuild)
	}
	if m := reactRouterServePattern.FindStringSubmatch(command); m != nil {
		return !pr.exists(m[1])
	}
	for _, server := range productionServers {
		if server.command.MatchString(command) {
			return !slices.ContainsFunc(server.buildDirs, pr.exists) && !pr.hasCustomBuildDir(command)
		}
	}
	file := nodeRunsFilePattern.FindStringSubmatch(command)
	framework := frameworkBuildPattern.FindStringSubmatch(asString(p.Scripts["build"]))
	if file == nil || framework == nil || path.IsAbs(file[1]) {
		return false
	}
	if !pr.exists(file[1]) && !pr.exists(file[1]+".js") {
		return true
	}
	source := pr.readFile(file[1]) // a custom server, which loads the build
	switch framework[1] {
	case "next":
		return nextImportPattern.MatchString(source) &&
			strings.Contains(asString(p.Scripts["start"]), "NODE_ENV=production") &&
			!pr.hasNextBuild(".")
	case "react-router", "remix":
		return strings.Contains(source, "build/server/") && !pr.exists("build/server")
	}
	return false
}

// hasCustomBuildDir reports whether the command or a configuration file chooses another directory for the build.
func (pr project) hasCustomBuildDir(command string) bool {
	text := command
	// The empty suffix selects all non-hidden files.
	for _, name := range pr.listFiles(".", "") {
		if strings.Contains(name, ".config.") {
			text += pr.readFile(name)
		}
	}
	return strings.Contains(text, "outDir") || strings.Contains(text, "buildDir")
}

// hasNextBuild reports whether the Next.js project in dir has a production build. `next dev` creates .next as well, but
// only `next build` writes BUILD_ID.
func (pr project) hasNextBuild(dir string) bool {
	if pr.hasFile(path.Join(dir, ".next/BUILD_ID")) {
		return true
	}
	for _, extension := range []string{"js", "mjs", "cjs", "ts", "mts"} {
		m := nextDistDirPattern.FindStringSubmatch(pr.readFile(path.Join(dir, "next.config."+extension)))
		if m != nil && m[1] != "" {
			return pr.hasFile(path.Join(dir, m[1], "BUILD_ID"))
		}
		if m != nil { // distDir is set by an expression, so look in every subdirectory
			return len(pr.glob(path.Join(dir, "*/BUILD_ID")))+len(pr.glob(path.Join(dir, "*/*/BUILD_ID"))) > 0
		}
	}
	return false
}

// exists reports whether there is a file or directory of this name.
func (pr project) exists(name string) bool { return pr.hasFile(name) || pr.hasDir(name) }

// glob returns the first maxDirEntries paths in the project directory that match a pattern, relative and
// sorted. An invalid pattern matches nothing.
func (pr project) glob(pattern string) []string {
	matches, _ := fs.Glob(os.DirFS(pr.dir), path.Clean(pattern))
	return matches[:min(len(matches), maxDirEntries)]
}
