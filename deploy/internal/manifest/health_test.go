package manifest

import (
	"slices"
	"strings"
	"testing"
)

func TestHealthCommand(t *testing.T) {
	t.Parallel()
	read := func(fields string) (*Manifest, error) {
		return ReadText("/shop/m.yaml", []byte("functions: {db: {command: [x], "+fields+"}}"), nil)
	}
	m, err := read(`health: {command: [pg_isready, -p, "{port}"], timeoutSeconds: 5}`)
	if err != nil {
		t.Fatal(err)
	}
	if f := m.Functions[0]; !slices.Equal(f.HealthCommand, []string{"pg_isready", "-p", "{port}"}) || f.Health.Path != "" ||
		f.Guessed || f.Health.Timeout.Seconds() != 5 {
		t.Errorf("got %+v", f)
	}
	for fields, want := range map[string]string{
		"health: {command: x, path: /up}":  "health.path: cannot be combined with health.command",
		"health: {command: x, none: true}": "health.none: cannot be combined with health.command",
		"health: {command: []}":            "health.command: must be a command",
	} {
		if _, err := read(fields); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}

func TestAnnotationCannotSetHealthCommand(t *testing.T) {
	t.Parallel()
	m, err := ReadText("/shop/m.yaml",
		[]byte(`functions: {db: {command: [x], annotations: {SlimFaas/Health: '{"command": ["true"]}'}}}`), nil)
	if err != nil {
		t.Fatal(err)
	}
	if command := m.Functions[0].HealthCommand; command != nil || len(m.Warnings) != 1 {
		t.Errorf("got the command %q and the warnings %v, want only a warning", command, m.Warnings)
	}
}

func TestStartupTimeoutAloneKeepsDefaultCheck(t *testing.T) {
	t.Parallel()
	for fields, want := range map[string]bool{
		"health: {startupTimeoutSeconds: 600}":                                          true,
		"health: {startupTimeoutSeconds: 600, path: /health}":                           false,
		`annotations: {SlimFaas/Health: '{"startupTimeoutSeconds": "10m"}'}`:            true,
		`annotations: {SlimFaas/Health: '{"startupTimeoutSeconds": 600, "tcp": true}'}`: false,
	} {
		m, err := ReadText("/shop/m.yaml", []byte("functions: {web: {command: [x], "+fields+"}}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if f := m.Functions[0]; f.Guessed != want || f.Health.StartupTimeout.Seconds() != 600 {
			t.Errorf("%s: got %+v", fields, f)
		}
	}
}
