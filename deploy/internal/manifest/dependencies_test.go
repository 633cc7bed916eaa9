package manifest

import (
	"strings"
	"testing"
)

func TestDependencyOnAJobIsAWarning(t *testing.T) {
	t.Parallel()
	m, err := ReadText("/m.yaml", []byte(`functions:
  api: {command: x, annotations: {SlimFaas/DependsOn: "migrate,both,elsewhere"}}
  both: {command: x}
jobs:
  migrate: {command: x}
  both: {command: x, annotations: {SlimFaas/DependsOn: migrate}}
`), nil)
	if err != nil {
		t.Fatalf("ReadText() failed: %v", err)
	}
	if len(m.Broken) > 0 {
		t.Fatalf("Broken = %v, want none", m.Broken)
	}
	if len(m.Warnings) != 2 {
		t.Fatalf("Warnings = %v, want 2", m.Warnings)
	}
	for i, key := range []string{"functions.api", "jobs.both"} {
		w := m.Warnings[i]
		if w.Key != key || w.Line == 0 {
			t.Errorf("warning %d is at key %q, line %d, want key %q and a line", i, w.Key, w.Line, key)
		}
		if want := "migrate, which is a job"; !strings.Contains(w.Text, want) {
			t.Errorf("warning %d = %q, want it to contain %q", i, w.Text, want)
		}
	}
}

func TestPostgresWithoutItsCheckIsAWarning(t *testing.T) {
	t.Parallel()
	const listens = ", annotations: {SlimFaas/Listen: 15432/tcp}"
	for definition, want := range map[string]int{
		"command: [/usr/bin/postgres]" + listens:                         1,
		"command: [postgres], health: {tcp: true}" + listens:             1,
		"command: ./db.sh, annotations: {SlimFaas/Listen: 5432/tcp}":     1,
		"command: [postgres], health: {command: [pg_isready]}" + listens: 0,
		"command: [redis-server]" + listens:                              0,
	} {
		m, err := ReadText("/m.yaml", []byte("functions: {db: {"+definition+"}}"), nil)
		if err != nil {
			t.Fatalf("ReadText(%s) failed: %v", definition, err)
		}
		if len(m.Warnings) != want || (want > 0 && !strings.Contains(m.Warnings[0].Text, "pg_isready")) {
			t.Errorf("Warnings for %s = %v, want %d about pg_isready", definition, m.Warnings, want)
		}
	}
}
