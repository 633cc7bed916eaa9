package manifest

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeysFromOtherToolsGetAHint(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ section, key, want string }{
		{"functions", "port", "$PORT"},
		{"functions", "cwd", "(use workingDirectory)"},
		{"functions", "env", "(use environment)"},
		{"functions", "env_file", "(use environmentFile)"},
		{"functions", "dependsOn", "SlimFaas/DependsOn"},
		{"functions", "depends_on", "SlimFaas/DependsOn"},
		{"functions", "idle-timeout", "SlimFaas/IdleTimeout"},
		{"functions", "image", "docs/getting-started/compose.md"},
		{"functions", "SlimFaas/ReplicasMin", "under annotations"},
		{"jobs", "cron", "SlimFaas/Schedules"},
		{"jobs", "stop_grace_period", "shutdown: {timeoutSeconds"},
		{"processes", "restart", "(use restartPolicy)"},
		{"processes", "labels", "move it to functions"},
	} {
		_, err := ReadText("m.yaml", fmt.Appendf(nil, "%s: {app: {command: x, %s: y}}", c.section, c.key), nil)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s in %s: %v, want a hint with %q", c.key, c.section, err, c.want)
		}
	}
	_, err := ReadText("m.yaml", []byte("services: {}"), nil)
	if err == nil || !strings.Contains(err.Error(), "use functions") {
		t.Errorf("error for a services section = %v, want the hint to use functions", err)
	}
}

// TestHintedExamplesAreValid pastes each example of a hint into a manifest.
func TestHintedExamplesAreValid(t *testing.T) {
	t.Parallel()
	for section, hints := range map[string]map[string]string{
		"functions": functionHints, "jobs": jobHints, "processes": processHints,
	} {
		for _, hint := range hints {
			end := strings.Index(hint, "}")
			start := strings.LastIndex(hint[:end+1], "use ")
			if start < 0 {
				continue
			}
			example := hint[start+len("use ") : end+1]
			m, err := ReadText("m.yaml", fmt.Appendf(nil, "%s: {app: {command: x, %s}}", section, example), nil)
			// Broken lists invalid settings of single functions and jobs, which ReadText does not return as
			// an error.
			if err != nil || len(m.Broken) > 0 {
				t.Errorf("ReadText() with %s in %s = %+v, %v, want nothing broken", example, section, m, err)
			}
		}
	}
}

func TestOneAndTwoLetterNamesAreValid(t *testing.T) {
	t.Parallel()
	m, err := ReadText("m.yaml", []byte(`
functions:
  db: {command: x}
  a: {command: x, annotations: {SlimFaas/DependsOn: db}}
processes:
  q: {command: x}
`), nil)
	if err != nil || len(m.Broken) > 0 {
		t.Fatalf("ReadText() = %+v, %v, want nothing broken", m, err)
	}
	// WithHost adds NAME.localhost to the host names of a function.
	if hosts := m.Functions[0].WithHost().Spec.Hosts; len(hosts) != 1 || hosts[0] != "db.localhost" {
		t.Errorf("hosts of db = %q, want only db.localhost", hosts)
	}
}
