package testkit

import (
	"os"
	"testing"
)

// CompareOutput compares text that people read with the golden file at path. With UPDATE=1 in the environment,
// it rewrites the file instead. For formats that programs read, use CompareGolden.
func CompareOutput(t testing.TB, path, got string) {
	t.Helper()
	if os.Getenv("UPDATE") != "" {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || got != string(want) {
		t.Errorf("the output differs from %s (UPDATE=1 rewrites it; read error: %v)\ngot:\n%s\nwant:\n%s",
			path, err, got, want)
	}
}
