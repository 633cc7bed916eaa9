package policy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repoRoot = "../.."

func readRepoFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(repoRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// listTestNames returns the names of all test functions and fuzz targets.
func listTestNames(t *testing.T) []string {
	t.Helper()
	declaration := regexp.MustCompile(`\nfunc ((?:Test|Fuzz)\w+)\(`)
	var names []string
	for _, module := range []string{"edge", "queue", "scaler", "shared", "deploy", "integration"} {
		err := fs.WalkDir(os.DirFS(repoRoot), module, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, "_test.go") {
				return err
			}
			for _, match := range declaration.FindAllStringSubmatch(readRepoFile(t, file), -1) {
				names = append(names, match[1])
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// go test succeeds if a pattern matches nothing, so a renamed test would silently drop out of CI.
func TestCISelectsOnlyTestsThatExist(t *testing.T) {
	names := listTestNames(t)
	selections := regexp.MustCompile(`(?:RUN|TARGET)=(\S+)`).FindAllStringSubmatch(readRepoFile(t, ".ci/run"), -1)
	if len(selections) == 0 {
		t.Fatal(".ci/run selects no test by name")
	}
	for _, selection := range selections {
		for _, prefix := range regexp.MustCompile(`[A-Z]\w+`).FindAllString(selection[1], -1) {
			if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) }) {
				t.Errorf(".ci/run selects %s, but no test's name begins with that", prefix)
			}
		}
	}
}

func TestFullWorkflowRunsEveryPartOfCI(t *testing.T) {
	script := readRepoFile(t, ".ci/run")
	findWords := func(pattern, text string) []string {
		var words []string
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			words = append(words, strings.Fields(strings.ReplaceAll(match[1], ",", " "))...)
		}
		slices.Sort(words)
		return words
	}
	defined := findWords(`(?m)^part_([\w-]+)\(\)`, script)
	listed := findWords(`(?m)^(?:quick|slow|extra)=\((.*)\)`, script)
	if len(defined) == 0 || !slices.Equal(defined, listed) {
		t.Errorf(".ci/run defines the parts %q, but its lists have %q", defined, listed)
	}
	want := slices.DeleteFunc(defined, func(part string) bool { // subsets of other parts
		return strings.HasSuffix(part, "-core") || part == "transparency"
	})
	got := findWords(`part: \[(.*)\]`, readRepoFile(t, ".github/workflows/full.yaml"))
	if !slices.Equal(got, want) {
		t.Errorf("the workflow runs %q, want %q", got, want)
	}
}
