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
	why := ""
	if os.Geteuid() != 0 {
		why = "root is needed to mount file systems"
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			why = tool + " is not installed"
		}
	}
	if why != "" {
		skipUnlessCI(t, why)
	}
}

// skipUnlessCI skips the test, or fails it if CI=true.
func skipUnlessCI(t testing.TB, why string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(why)
	}
	t.Skip(why)
}
