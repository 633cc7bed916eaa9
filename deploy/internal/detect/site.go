package detect

import (
	"path"
	"slices"
	"strings"
)

// site serves the files of the folder, or those that a generator has written into a usual folder.
func site(f folder) (*way, error) {
	dirs := []string{".", "public", "dist", "build", "_site", "out"}
	if f.hasSiteTemplates() {
		dirs = append([]string{"_site"}, dirs...)
	}
	for _, dir := range dirs {
		if index := path.Join(dir, "index.html"); f.has(index) && !f.isHugoPreview(index) {
			return &way{command: []string{"slimfaas", "files", dir}, because: index}, nil
		}
	}
	return nil, nil
}

// hasSiteTemplates reports whether the folder holds the sources of a Jekyll or Eleventy site, which is built into _site.
func (f folder) hasSiteTemplates() bool {
	configs := []string{"_config.yml", "_config.yaml", "_config.toml", ".eleventy.js", "eleventy.config.js", "eleventy.config.mjs"}
	return slices.ContainsFunc(configs, f.has) || strings.HasPrefix(f.read("index.html"), "---\n")
}
