package testkit

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// Build compiles the main package pkg to file. It uses the flags of `make build`, so that the build cache is
// shared.
func Build(file, pkg string) error {
	build := exec.CommandContext(context.Background(), "go", "build", "-trimpath", "-ldflags=-s -w", "-o", file, pkg)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return nil
}
