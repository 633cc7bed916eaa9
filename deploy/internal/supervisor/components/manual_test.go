package components

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestManualGivesTheDrainOfEachPlatform checks the table in docs/guides/stopping.md, because no platform leaves
// EDGE_DRAIN at the default that the page of settings shows.
func TestManualGivesTheDrainOfEachPlatform(t *testing.T) {
	t.Parallel()
	read := func(path string) string {
		text, err := os.ReadFile("../../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	settingPattern := regexp.MustCompile("EDGE_DRAIN(?::|, value:|` \\| duration \\|) `?(\\d+s)")
	drainIn := func(path string) string {
		match := settingPattern.FindStringSubmatch(read(path))
		if match == nil {
			t.Fatalf("%s does not set EDGE_DRAIN", path)
		}
		return match[1]
	}
	page := read("docs/guides/stopping.md")
	for _, c := range []struct{ platform, drain string }{
		{"On a laptop, or as the systemd service", (defaultEdgeGracePeriod - 2*time.Second).String()},
		{"In one container", containerDrainTimeout.String()},
		{"With the repository's `docker-compose.yaml`", drainIn("docker-compose.yaml")},
		{"On Kubernetes", drainIn("deploy/kubernetes/base/edge.yaml")},
		{"On Kubernetes", drainIn("deploy/helm/slimfaas/templates/edge.yaml")},
		{"Started by hand", drainIn("docs/configuration.md")},
	} {
		if row := "| " + c.platform + " | " + strings.TrimSuffix(c.drain, "s") + " s"; !strings.Contains(page, row) {
			t.Errorf("docs/guides/stopping.md has no row that begins with %q", row)
		}
	}
}
