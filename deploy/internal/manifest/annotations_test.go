package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func mustReadText(t *testing.T, text string) *Manifest {
	t.Helper()
	m, err := ReadText("m.yaml", []byte(text), Variables{"MAX": "3", "TOKEN": `hunter2"`})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestJSONAnnotationsCanBeYAML(t *testing.T) {
	t.Parallel()
	m := mustReadText(t, `
functions:
  shop:
    command: x
    annotations:
      SlimFaas/Schedule: {Default: {Days: Mon-Fri, WakeUp: [08:00]}}
      SlimFaas/Configuration: {DefaultAsync: {TimeoutRetries: [2, 1m], HttpStatusRetries: [], WaitForCallback: False}}
      SlimFaas/Health: {contains: "200", headers: {A: "${TOKEN}", B: 007}}
      SlimFaas/Scale:
        ReplicaMax: ${MAX}
      SlimFaas/IdleCheck: {path: /idle, port: "${TOKEN}"}
`)
	for key, want := range map[string]string{
		"Schedule":      `{"Default":{"Days":"Mon-Fri","WakeUp":["08:00"]}}`,
		"Configuration": `{"DefaultAsync":{"HttpStatusRetries":[],"TimeoutRetries":[2,"1m"],"WaitForCallback":false}}`,
		"Health":        `{"contains":"200","headers":{"A":"hunter2\"","B":"007"}}`,
		"Scale":         `{"ReplicaMax":3}`,
	} {
		if got := m.Functions[0].Annotations["SlimFaas/"+key]; got != want {
			t.Errorf("%s: got %s, want %s", key, got, want)
		}
	}
	if len(m.Broken) != 1 || m.Broken[0].Line != 11 || strings.Contains(m.Broken[0].Text, "hunter2") {
		t.Errorf("got %v, want the port in line 11 without its secret value", m.Broken)
	}
}

func TestSchedulesCanBeCronLines(t *testing.T) {
	t.Parallel()
	const manifest = "jobs: {report: {command: x, annotations: {SlimFaas/Schedules: %s}}}"
	for value, want := range map[string][]string{
		`"*/5 8,9 * * 1-5"`:             {"*/5 8,9 * * 1-5"},
		`"0 8 * * *\n0 9 * * *\n"`:      {"0 8 * * *", "0 9 * * *"},
		`{Schedule: 0 8 * * *}`:         {"0 8 * * *"},
		`'[{"Schedule": "0 8 * * *"}]'`: {"0 8 * * *"},
		`[0 8 * * *, {Schedule: 0 9 * * *, Args: [a], StartingDeadlineSeconds: 1h}]`: {"0 8 * * *", "0 9 * * *"},
		`""`: nil,
	} {
		m := mustReadText(t, fmt.Sprintf(manifest, value))
		var got []string
		for _, schedule := range m.Jobs[0].Configuration.Schedules {
			got = append(got, schedule.Schedule)
		}
		if !slices.Equal(got, want) || len(m.Broken) > 0 {
			t.Errorf("%s: got %q and %v, want %q", value, got, m.Broken, want)
		}
	}
	if m := mustReadText(t, fmt.Sprintf(manifest, "61 * * * *")); len(m.Broken) != 1 {
		t.Errorf("an invalid cron line: got %v", m.Broken)
	}
}
