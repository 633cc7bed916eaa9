package detect

import (
	"regexp"
	"strings"
)

var hugoBaseURL = regexp.MustCompile(`(?im)^\s*"?baseURL"?\s*[=:]`)

// hugoServer runs Hugo's server with relative links, and with live reload through the edge. By default both would point
// to the replica's own port, which is closed while the function sleeps.
const hugoServer = `hugo server --port $PORT --baseURL / --appendPort=false --liveReloadPort ${SLIMFAAS_URL##*:}`

// detectHugo serves a Hugo site from its sources.
func detectHugo(f project) (*startCommand, error) {
	if config := f.hugoConfig(); config != "" {
		return &startCommand{shellLine: hugoServer, evidence: config + ", Hugo"}, nil
	}
	return nil, nil
}

// hugoConfig returns the configuration file of a Hugo site, or "" if the project is not one.
func (pr project) hugoConfig() string {
	for _, dir := range []string{"", "config/_default/"} {
		for _, extension := range []string{"toml", "yaml", "yml", "json"} {
			if name := dir + "hugo." + extension; pr.hasFile(name) {
				return name
			}
			name := dir + "config." + extension // the older name, which many other programs use too
			if pr.hasFile(name) && (pr.hasDir("archetypes") || pr.hasDir("content") && hugoBaseURL.MatchString(pr.readFile(name))) {
				return name
			}
		}
	}
	return ""
}

// isHugoPreview reports whether a page was written by `hugo server`. Its links point to that server's port.
func (pr project) isHugoPreview(page string) bool {
	return strings.Contains(pr.readFile(page), "/livereload.js?") && pr.hugoConfig() != ""
}
