package snippets

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var composeFilePattern = regexp.MustCompile(`(?m)^services:`)

// listComposeExamples returns the Compose files in the manual's pages and examples, by their location.
func listComposeExamples(t *testing.T) map[string]string {
	t.Helper()
	examples := map[string]string{}
	for _, page := range listPages(t) {
		for _, b := range readBlocks(t, page) {
			if b.language == "yaml" && composeFilePattern.MatchString(b.text) {
				examples[fmt.Sprintf("%s:%d", page, b.line)] = b.text
			}
		}
	}
	files, _ := filepath.Glob(repositoryRoot + "/docs/examples/*/compose.yaml") // the pattern is valid
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		examples[strings.TrimPrefix(file, repositoryRoot+"/")] = string(content)
	}
	return examples
}

// Compose itself checks the examples if COMPOSE names it, as in `make e2e-compose-full`.
func TestComposeExamplesAreValid(t *testing.T) {
	for location, text := range listComposeExamples(t) {
		t.Run(location, func(t *testing.T) {
			if err := validate(t, text); err != nil {
				t.Error(err)
			}
			if argv := strings.Fields(os.Getenv("COMPOSE")); len(argv) > 0 {
				command := exec.CommandContext(t.Context(), argv[0], append(argv[1:], "config", "--quiet")...)
				command.Dir = writeComposeProject(t, text)
				if output, err := command.CombinedOutput(); err != nil {
					t.Errorf("compose config: %v\n%s", err, output)
				}
			}
		})
	}
}

func TestComposeExamplesNeedOnlyTheQuickStartsNetwork(t *testing.T) {
	examples := listComposeExamples(t)
	var quickStart string
	for location, text := range examples {
		if strings.Contains(location, "docs/getting-started/compose.md") {
			quickStart += text
		}
	}
	externalNetwork := regexp.MustCompile(`([\w-]+):\s*\{?external: true`)
	for location, text := range examples {
		if !strings.HasPrefix(location, "docs/examples/") {
			continue
		}
		for _, match := range externalNetwork.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(quickStart, "default: {name: "+match[1]+"}") {
				t.Errorf("%s needs the network %s, which the quick start does not create", location, match[1])
			}
		}
	}
}

// writeComposeProject returns a directory with an example. An example may only add settings to the service slimfaas of
// the quick start, so that service is defined underneath.
func writeComposeProject(t *testing.T, text string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, content := range map[string]string{
		"docker-compose.yml":          "services: {slimfaas: {image: slimfaas/slimfaas}}",
		"docker-compose.override.yml": text,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
