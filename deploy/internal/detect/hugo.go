package detect

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

var hugoBaseURLPattern = lazyregexp.MustCompile(`(?im)^\s*"?baseURL"?\s*[=:]`)

// hugoServerCommand runs Hugo's server with relative links, and with live reload through the SlimFaas proxy.
// By default both would point to Hugo's own port, which is closed while the site is scaled to zero.
// ${SLIMFAAS_URL##*:} expands to the port of the proxy's URL.
const hugoServerCommand = `hugo server --port $PORT --baseURL / --appendPort=false --liveReloadPort ${SLIMFAAS_URL##*:}`

// detectHugo returns a command that serves a Hugo site from its sources, or nil if the project is not one.
func detectHugo(pr project) (*startCommand, error) {
	if config := pr.findHugoConfig(); config != "" {
		return &startCommand{shellLine: hugoServerCommand, detectedFrom: config + ", Hugo"}, nil
	}
	return nil, nil
}

// findHugoConfig returns the configuration file of a Hugo site, or "" if the project is not one.
func (pr project) findHugoConfig() string {
	for _, dir := range []string{"", "config/_default/"} {
		for _, extension := range []string{"toml", "yaml", "yml", "json"} {
			if name := dir + "hugo." + extension; pr.hasFile(name) {
				return name
			}
			name := dir + "config." + extension // the older name, which many other programs use too
			if pr.hasFile(name) &&
				(pr.hasDir("archetypes") || (pr.hasDir("content") && hugoBaseURLPattern.MatchString(pr.readFile(name)))) {
				return name
			}
		}
	}
	return ""
}

// isHugoPreview reports whether the HTML file at pagePath was written by `hugo server`. The links of such a
// page point to that server's port.
func (pr project) isHugoPreview(pagePath string) bool {
	return strings.Contains(pr.readFile(pagePath), "/livereload.js?") && pr.findHugoConfig() != ""
}
