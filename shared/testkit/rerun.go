package testkit

import (
	"os"
	"os/exec"
	"testing"
)

// RerunWithEnv runs the package's tests again in a child process in which the given environment variable is
// set to 1. Tests that match skipPattern, if it is not empty, are left out.
func RerunWithEnv(t *testing.T, variable, skipPattern string) {
	t.Helper()
	if os.Getenv(variable) != "" {
		return // already in the child process
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.skip", skipPattern) //nolint:gosec // this very program
	cmd.Env = append(os.Environ(), variable+"=1")
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("with %s: %v\n%s", variable, err, output)
	}
}
