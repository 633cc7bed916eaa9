package detect

import (
	"path"
	"slices"
	"strings"
)

// detectStaticSite returns a command that serves the project's files, or those in the usual output directory
// of a site generator. It returns nil if there is no index.html.
func detectStaticSite(pr project) (*startCommand, error) {
	dirs := []string{".", "public", "dist", "build", "_site", "out"}
	if pr.hasSiteTemplates() {
		dirs = append([]string{"_site"}, dirs...)
	}
	for _, dir := range dirs {
		// Skip a preview written by `hugo server`, whose links point to that server's port.
		if index := path.Join(dir, "index.html"); pr.hasFile(index) && !pr.isHugoPreview(index) {
			return &startCommand{argv: []string{"slimfaas", "files", dir}, detectedFrom: index}, nil
		}
	}
	return nil, nil
}

// hasSiteTemplates reports whether the project holds the sources of a Jekyll or Eleventy site, which is built
// into _site. The signs are a configuration file, or YAML front matter ("---") in index.html.
func (pr project) hasSiteTemplates() bool {
	configs := []string{
		"_config.yml", "_config.yaml", "_config.toml", ".eleventy.js", "eleventy.config.js", "eleventy.config.mjs",
	}
	return slices.ContainsFunc(configs, pr.hasFile) || strings.HasPrefix(pr.readFile("index.html"), "---\n")
}
