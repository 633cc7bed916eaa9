package detect

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// liveServerPattern matches servers that update the page in place, or read their files for each request.
	liveServerPattern = lazyregexp.MustCompile(`(?:^|[ /])(?:--(?:watch-hmr|hot)(?:=\S+)?|vite|parcel|` +
		`webpack-dev-server|(?:webpack|ng|vue-cli-service|mkdocs|artisan) serve|dotnet watch|` +
		`(?:next|nuxt|nuxi|astro|remix|react-router|vinxi|wrangler) dev|gatsby develop|` +
		`(?:react-scripts|docusaurus) start|quarkus:dev|quarkusDev|hugo server|php -S|slimfaas files|http\.server)(?: |$)`)
	// partialReloaderPattern matches reloaders that miss some edits. Most restart their program only for source code, and
	// not for a template. Rails reads its initializers only once, and Jekyll its configuration.
	partialReloaderPattern = lazyregexp.MustCompile(`(?:^|[ /])(?:--reload(?:=\S+)?|` +
		`(?:node|tsx|bun|deno)(?: run| serve)?(?: -\S+(?: [^-\s]\S*)?)* --watch(?:-path)?(?:=\S+)?|tsx watch|` +
		`nest start .*--watch|cargo watch .*run|watchexec|watchfiles|nodemon|ts-node-dev|air|jekyll serve|` +
		`(?:fastapi|turbo(?: run)?) dev|runserver|flask .*--debug|rails s|rails server)(?: |$)`)
	// watcherPattern matches any command that watches files: `--watch`, `tsc -w`, `rails tailwindcss:watch` and
	// `yarn watch:css`.
	watcherPattern = lazyregexp.MustCompile(
		`(?:^|\s)(?:--watch(?:[=-]\S*)?|(?:\S+:)?watch(?::\S+)?|\S*(?:tsc|sass|rollup|tailwindcss|` +
			`webpack)\s(?:.*\s)?-w)(?:\s|$)`)
	noWatchPattern = lazyregexp.MustCompile(`--no-?(?:reload|watch)\b|--(?:watch|reload)[= ]false\b`)
	// lookalikePattern matches commands that have the name of a reloader, but are none.
	lookalikePattern = lazyregexp.MustCompile(`\bvite (?:preview|build)\b|^go run \.`)
	// scriptArgumentsPattern matches a call of a script that only adds an address, as `npm run dev -- --port 80` does.
	scriptArgumentsPattern = lazyregexp.MustCompile(`^(npm run \S+|npm start) --(?: --(?:port|host)(?:[= ][^-\s]\S*)?)+$`)
)

// ReloadsItself reports whether a shell command that runs in dir is known to apply edits without a restart.
func ReloadsItself(dir, command string) bool {
	return slices.ContainsFunc(expandScripts(dir, command), func(part string) bool {
		isReloader := liveServerPattern.MatchString(part) || partialReloaderPattern.MatchString(part) ||
			watcherPattern.MatchString(part)
		return isReloader && !isReloadOff(part) && !assetToolPattern.MatchString(part)
	})
}

// NeedsNoRestart reports whether every part of a function's command is a live server or a known build watcher. A
// restart would cost Vite its hot update. Any other part, such as a build step, applies some edits only when it is run
// again.
func NeedsNoRestart(dir, command string) bool {
	return allParts(expandScripts(dir, command), func(part string) bool {
		isBuildTool := assetToolPattern.MatchString(part) || bundlerPattern.MatchString(part)
		return isLiveServer(part) || (isBuildTool && isWatcher(part))
	})
}

// ProcessNeedsNoRestart is NeedsNoRestart for a helper process, where an unknown watcher counts as a build watcher too.
// After a restart, that would rewrite its output, which would cause the next restart.
func ProcessNeedsNoRestart(dir, command string) bool {
	parts := expandScripts(dir, command)
	if slices.ContainsFunc(parts, partialReloaderPattern.MatchString) {
		return false
	}
	return isWatcher(command) || allParts(parts, func(part string) bool { return isLiveServer(part) || isWatcher(part) })
}

// allParts reports whether there are parts other than cd, and isSpared is true for each.
func allParts(parts []string, isSpared func(part string) bool) bool {
	parts = slices.DeleteFunc(parts, func(part string) bool { return strings.HasPrefix(part, "cd ") })
	return len(parts) > 0 && !slices.ContainsFunc(parts, func(part string) bool { return !isSpared(part) })
}

// isLiveServer is false for concurrently, which also runs other commands.
func isLiveServer(part string) bool {
	return liveServerPattern.MatchString(part) && !isReloadOff(part) &&
		!partialReloaderPattern.MatchString(part) && !strings.Contains(part, "concurrently ")
}

func isWatcher(part string) bool {
	return watcherPattern.MatchString(part) && !noWatchPattern.MatchString(part)
}

func isReloadOff(part string) bool {
	return noWatchPattern.MatchString(part) || lookalikePattern.MatchString(part)
}

// expandScripts returns the parts of a shell command, with the scripts of dir's package in place of their names.
func expandScripts(dir, command string) []string {
	const entryScript = " " // not the name of a real script
	pr := project{dir: dir}
	p := pr.readPackageJSON()
	if _, tasks := pr.readDenoTasks(); len(tasks.Scripts) > 0 && strings.HasPrefix(command, "deno ") {
		p = tasks
	}
	if p.Scripts == nil {
		p.Scripts = map[string]any{}
	}
	p.Scripts[entryScript] = scriptArgumentsPattern.ReplaceAllString(command, "$1")
	return p.scriptCommands(entryScript)
}
