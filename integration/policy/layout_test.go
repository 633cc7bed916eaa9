package policy

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestUtilImportsNothingElseOfOurs(t *testing.T) {
	for _, p := range listPackages(t) {
		if !isUnder(p.relativePath(), "shared/util") {
			continue
		}
		for _, dep := range p.Imports {
			if name, isOurs := strings.CutPrefix(dep, modulePrefix); isOurs && !isUnder(name, "shared/util") {
				t.Errorf("%s imports %s, but a helper below util must know nothing of the product", p.relativePath(), name)
			}
		}
	}
}

func TestSharedPackagesServeSeveralModules(t *testing.T) {
	packages := listPackages(t)
	for _, shared := range packages {
		if !isUnder(shared.relativePath(), "shared") || shared.relativePath() == "shared/testkit" {
			continue
		}
		modules := map[string]bool{}
		for _, p := range packages {
			module, _, _ := strings.Cut(p.relativePath(), "/")
			// The executable deploy/slimfaas contains all programs, so it depends on everything.
			isUser := module != "shared" && module != "integration" && p.relativePath() != "deploy/slimfaas"
			if isUser && slices.Contains(p.Deps, shared.ImportPath) {
				modules[module] = true
			}
		}
		if len(modules) < 2 {
			t.Errorf("%s is used only by %v; move it there", shared.relativePath(), slices.Collect(maps.Keys(modules)))
		}
	}
}

func TestTopOfIntegrationHasOnlySuites(t *testing.T) {
	for _, p := range listPackages(t) {
		if filepath.Dir(p.relativePath()) != "integration" {
			continue
		}
		tests, _ := filepath.Glob(filepath.Join(p.Dir, "*_test.go"))
		if len(tests) == 0 {
			t.Errorf("%s has no tests; move it below integration/internal", p.relativePath())
		}
		for _, dep := range p.Imports {
			if filepath.Dir(dep) == modulePrefix+"integration" {
				t.Errorf("%s imports the suite %s; move what they share below integration/internal", p.relativePath(), dep)
			}
		}
	}
}
