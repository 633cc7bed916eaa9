package detect

import (
	"encoding/json"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// packageManagers returns the package manager that the project declares, or else those whose files it has. A package
// with neither uses those of its workspace.
func (pr project) packageManagers() (names []string) {
	if declared, _, _ := strings.Cut(asString(pr.readPackageJSON().PackageManager), "@"); declared != "" {
		return []string{declared}
	}
	for _, m := range []struct{ name, file string }{
		{"pnpm", "pnpm-lock.yaml"}, {"yarn", "yarn.lock"}, {"bun", "bun.lock"}, {"bun", "bun.lockb"},
		{"npm", "package-lock.json"}, {"pnpm", "pnpm-workspace.yaml"},
	} {
		if pr.hasFile(m.file) {
			names = append(names, m.name)
		}
	}
	for root := pr; len(names) == 0 && root.dir != filepath.Dir(root.dir); {
		root.dir = filepath.Dir(root.dir)
		if root.hasWorkspaceMember(pr.dir) {
			return root.packageManagers()
		}
	}
	return names
}

// hasWorkspaceMember reports whether the project is a workspace with a package in the absolute directory dir.
func (pr project) hasWorkspaceMember(dir string) (isMember bool) {
	relative, _ := filepath.Rel(pr.dir, dir) // both are absolute
	for _, pattern := range pr.workspacePatterns() {
		pattern, isExclusion := strings.CutPrefix(pattern, "!")
		if matchSegments(strings.Split(path.Clean(pattern), "/"), strings.Split(filepath.ToSlash(relative), "/")) {
			isMember = !isExclusion
		}
	}
	return isMember
}

// matchSegments matches the segments of a path against those of a pattern, in which ** stands for any number of them.
func matchSegments(pattern, segments []string) bool {
	if len(pattern) > 0 && pattern[0] == "**" {
		return matchSegments(pattern[1:], segments) || (len(segments) > 0 && matchSegments(pattern, segments[1:]))
	}
	if len(pattern) == 0 || len(segments) == 0 {
		return len(pattern) == len(segments)
	}
	matched, _ := path.Match(pattern[0], segments[0])
	return matched && matchSegments(pattern[1:], segments[1:])
}

// workspacePatterns returns the patterns for the packages of an npm, Yarn, Bun or pnpm workspace.
func (pr project) workspacePatterns() []string {
	var npm struct {
		Workspaces []string `json:"Workspaces"`
	}
	var yarn struct {
		Workspaces struct {
			Packages []string `json:"Packages"`
		} `json:"Workspaces"`
	}
	var pnpm struct{ Packages []string }
	rootPackageJSON := []byte(pr.readFile("package.json"))
	// A workspace is declared in at most one of these three formats, so decoding errors are expected.
	_ = json.Unmarshal(rootPackageJSON, &npm)
	_ = json.Unmarshal(rootPackageJSON, &yarn)
	_ = yaml.Unmarshal([]byte(pr.readFile("pnpm-workspace.yaml")), &pnpm)
	return slices.Concat(npm.Workspaces, yarn.Workspaces.Packages, pnpm.Packages)
}
