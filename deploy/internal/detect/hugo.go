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
func detectHugo(f folder) (*way, error) {
	if config := f.hugoConfig(); config != "" {
		return &way{shell: hugoServer, because: config + ", Hugo"}, nil
	}
	return nil, nil
}

// hugoConfig returns the configuration file of a Hugo site, or "" if the folder is none.
func (f folder) hugoConfig() string {
	for _, dir := range []string{"", "config/_default/"} {
		for _, extension := range []string{"toml", "yaml", "yml", "json"} {
			if name := dir + "hugo." + extension; f.has(name) {
				return name
			}
			name := dir + "config." + extension // the older name, which many other programs use too
			if f.has(name) && (f.hasFolder("archetypes") || f.hasFolder("content") && hugoBaseURL.MatchString(f.read(name))) {
				return name
			}
		}
	}
	return ""
}

// isHugoPreview reports whether a page was written by `hugo server`. Its links point to that server's port.
func (f folder) isHugoPreview(page string) bool {
	return strings.Contains(f.read(page), "/livereload.js?") && f.hugoConfig() != ""
}
