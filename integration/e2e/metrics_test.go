package e2e

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/harness"
)

// An alert on a series that no program exposes would never fire.
func TestMetricsReferencedByRulesAndDocsExist(t *testing.T) {
	metricNamePattern := regexp.MustCompile(`\b(slimfaas_|http_request)[a-z0-9_]+\b`)
	readFile := func(path string) string {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	exposedMetrics := map[string]bool{}
	for _, module := range []string{"edge", "queue", "scaler", "shared"} {
		err := filepath.WalkDir("../../"+module, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				for _, n := range metricNamePattern.FindAllString(readFile(path), -1) {
					exposedMetrics[n] = true
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	// Names that only look like metrics: release files, and the Python package for workers.
	notMetricPattern := regexp.MustCompile(`^slimfaas_((linux|darwin|windows)_|client$)`)
	var referringFiles []string
	for _, pattern := range []string{
		"../../deploy/prometheus/*.yaml", "../../deploy/grafana/*.json", "../../docs/*.md", "../../docs/*/*.md",
		"../../*.md",
	} {
		found, _ := filepath.Glob(pattern)
		referringFiles = append(referringFiles, found...)
	}
	for _, path := range referringFiles {
		for _, n := range metricNamePattern.FindAllString(readFile(path), -1) {
			if notMetricPattern.MatchString(n) {
				continue
			}
			baseName := n
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				baseName = strings.TrimSuffix(baseName, suffix)
			}
			if !exposedMetrics[n] && !exposedMetrics[baseName] && !strings.HasSuffix(n, "_") {
				// a prefix such as slimfaas_raft_log_*
				t.Errorf("%s refers to %s, which no program exposes", path, n)
			}
		}
	}
}

// This test runs the alert rules on synthetic series with promtool. Time is simulated, so it can check that
// each alert fires within two scrapes of its fault.
func TestEachAlertFiresOnlyForItsFault(t *testing.T) {
	parallelAfterSharedCluster(t)
	promtool := exec.CommandContext(t.Context(), harness.RequirePrometheusTool(t, "promtool"), "test", "rules",
		"../../deploy/prometheus/slimfaas-rules.test.yaml")
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
