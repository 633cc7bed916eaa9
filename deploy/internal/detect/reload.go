package detect

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var (
	// reloaderPattern matches commands that watch their files, or read them for each request.
	reloaderPattern = lazyregexp.MustCompile(`(?:^|[ /])(?:--(?:watch|hot|reload)\S*|watch|watchexec|watchfiles|nodemon|` +
		`ts-node-dev|air|vite|parcel|webpack-dev-server|(?:webpack|ng|vue-cli-service|jekyll|mkdocs|artisan) serve|` +
		`(?:next|nuxt|nuxi|astro|remix|react-router|vinxi|wrangler|fastapi|turbo(?: run)?) dev|gatsby develop|` +
		`(?:react-scripts|docusaurus) start|quarkus:dev|quarkusDev|runserver|flask .*--debug|rails s|` +
		`(?:rails|hugo) server|php -S|slimfaas files|http\.server)(?: |$)`)
	noReloadPattern = lazyregexp.MustCompile(`--no-?reload\b|\bvite (?:preview|build)\b`)
)

// ReloadsItself reports whether a shell command that runs in dir is known to apply edits without a restart.
func ReloadsItself(dir, command string) bool {
	const entryScript = " " // not the name of a real script
	pr := project{dir: dir}
	p := pr.readPackageJSON()
	if _, tasks := pr.readDenoTasks(); len(tasks.Scripts) > 0 && strings.HasPrefix(command, "deno ") {
		p = tasks
	}
	if p.Scripts == nil {
		p.Scripts = map[string]any{}
	}
	p.Scripts[entryScript] = command
	return slices.ContainsFunc(p.scriptCommands(entryScript), func(command string) bool {
		return reloaderPattern.MatchString(command) && !noReloadPattern.MatchString(command) &&
			!assetToolPattern.MatchString(command)
	})
}
