package testkit

import (
	"os"
	"os/exec"
	"testing"
)

// NeedRoot skips the test unless it runs as root and the given tools are installed. With CI=true it fails the
// test instead.
func NeedRoot(t testing.TB, tools ...string) {
	t.Helper()
	reason := ""
	if os.Geteuid() != 0 {
		reason = "root is needed to mount file systems"
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			reason = tool + " is not installed"
		}
	}
	if reason != "" {
		skipUnlessCI(t, reason)
	}
}

// skipUnlessCI skips the test, or fails it if CI=true.
func skipUnlessCI(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}
