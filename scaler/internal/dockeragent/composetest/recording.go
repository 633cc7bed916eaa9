// Package composetest reads the recordings of real Compose versions that compose/testdata/record.py writes.
package composetest

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
)

// Line is an event, or the end of a step.
type Line struct {
	At time.Time
	// Step is the name of the step that ends here, or empty.
	Step  string
	Event events.Message
	// Inspection followed the event. It is nil if the container was gone.
	Inspection *container.InspectResponse
}

// ForEach runs a subtest for each recording that matches the pattern.
func ForEach(t *testing.T, pattern string, test func(*testing.T, []Line)) {
	t.Helper()
	paths, err := filepath.Glob(pattern + ".jsonl")
	if len(paths) == 0 {
		t.Fatalf("Glob(%q) = %v, want a recording", pattern, err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path))+" "+filepath.Base(path), func(t *testing.T) { test(t, read(t, path)) })
	}
}

func read(t *testing.T, path string) (lines []Line) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	firstInspections := map[string]container.InspectResponse{}
	for text := range bytes.Lines(content) {
		var recorded struct {
			events.Message
			Step       string
			Labels     map[string]string
			Inspection *container.InspectResponse
		}
		if err := json.Unmarshal(text, &recorded); err != nil {
			t.Fatalf("reading %s: %v", path, err)
		}
		if recorded.Labels != nil {
			recorded.Inspection.Config.Labels = recorded.Labels
			recorded.Inspection.NetworkSettings = &container.NetworkSettings{}
			firstInspections[recorded.Actor.ID] = *recorded.Inspection
		}
		line := Line{
			At:    time.Unix(0, recorded.TimeNano),
			Step:  recorded.Step,
			Event: recorded.Message,
		}
		whole, isKnown := firstInspections[recorded.Actor.ID]
		if isKnown {
			line.Event.Type = events.ContainerEventType
			maps.Copy(line.Event.Actor.Attributes, whole.Config.Labels)
		}
		if changed := recorded.Inspection; changed != nil {
			whole.Name = changed.Name
			whole.State = changed.State
			whole.RestartCount = changed.RestartCount
			line.Inspection = &whole
		}
		lines = append(lines, line)
	}
	return lines
}

// Convert returns a value with the same JSON as from.
func Convert[T any](t *testing.T, from any) (to T) {
	t.Helper()
	encoded, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(encoded, &to)
	}
	if err != nil {
		t.Fatalf("converting %T to %T: %v", from, to, err)
	}
	return to
}
