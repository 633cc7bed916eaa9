package detect

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// reloaderPattern matches commands that watch their files, or read them for each request.
	reloaderPattern = lazyregexp.MustCompile(`(?:^|[ /])(?:--(?:watch(?:-path|-hmr)?|hot|reload)(?:=\S+)?|` +
		`watch|watchexec|watchfiles|nodemon|ts-node-dev|air|vite|parcel|webpack-dev-server|` +
		`(?:webpack|ng|vue-cli-service|jekyll|mkdocs|artisan) serve|` +
		`(?:next|nuxt|nuxi|astro|remix|react-router|vinxi|wrangler|fastapi|turbo(?: run)?) dev|gatsby develop|` +
		`(?:react-scripts|docusaurus) start|quarkus:dev|quarkusDev|runserver|flask .*--debug|rails s|` +
		`(?:rails|hugo) server|php -S|slimfaas files|http\.server)(?: |$)`)
	noReloadPattern = lazyregexp.MustCompile(
		`--no-?(?:reload|watch)\b|--(?:watch|reload)[= ]false\b|\bvite (?:preview|build)\b|^go run \.`)
	// partialReloaderPattern matches reloaders that miss some edits. Rails reads its initializers only once, and
	// Jekyll its configuration. concurrently and turbo also run other commands.
	partialReloaderPattern = lazyregexp.MustCompile(`(?:^|[ /])(?:rails|jekyll|concurrently|turbo) `)
	// scriptArgumentsPattern matches a call of a script that only adds an address, as `npm run dev -- --port 80` does.
	scriptArgumentsPattern = lazyregexp.MustCompile(`^(npm run \S+|npm start) --(?: --(?:port|host)(?:[= ][^-\s]\S*)?)+$`)
)

// ReloadsItself reports whether a shell command that runs in dir is known to apply edits without a restart.
func ReloadsItself(dir, command string) bool {
	return slices.ContainsFunc(expandScripts(dir, command), func(command string) bool {
		return isReloader(command) && !assetToolPattern.MatchString(command)
	})
}

// NeedsNoRestart is like ReloadsItself, but only if that holds for every edit and every part of the command. A build
// step, or a second server, applies an edit only when it is run again.
func NeedsNoRestart(dir, command string) bool {
	return ReloadsItself(dir, command) && !slices.ContainsFunc(expandScripts(dir, command), func(command string) bool {
		if strings.HasPrefix(command, "cd ") {
			return false
		}
		return !isReloader(command) || partialReloaderPattern.MatchString(command)
	})
}

func isReloader(command string) bool {
	return reloaderPattern.MatchString(command) && !noReloadPattern.MatchString(command)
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
