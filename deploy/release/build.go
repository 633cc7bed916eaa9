package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// target is a platform and the programs that are built for it.
type target struct {
	goos, goarch string
	programs     []string // the Go packages to build
}

// cliPackage is the package of the slimfaas command, which users install.
const cliPackage = "./deploy/slimfaas"

// imagePackages are the programs that deploy/Dockerfile copies into images.
var imagePackages = []string{"./edge", "./queue", "./scaler", "./deploy/allinone", "./deploy/demo-function"}

// targets are the platforms of a release. Container images exist only for Linux.
var targets = []target{
	{"linux", "amd64", append([]string{cliPackage}, imagePackages...)},
	{"linux", "arm64", append([]string{cliPackage}, imagePackages...)},
	{"darwin", "amd64", []string{cliPackage}},
	{"darwin", "arm64", []string{cliPackage}},
	{"windows", "amd64", []string{cliPackage}},
}

func (t target) String() string { return t.goos + "_" + t.goarch }

// binDir returns the directory of a target's executables, below the release's temporary directory.
func (r *release) binDir(t target) string { return filepath.Join(r.workDir, t.String(), "bin") }

// cliPath returns the path of a target's slimfaas executable.
func (r *release) cliPath(t target) string {
	if t.goos == "windows" {
		return filepath.Join(r.binDir(t), "slimfaas.exe")
	}
	return filepath.Join(r.binDir(t), "slimfaas")
}

// goEnv returns the environment of the go command for a target, or for this machine if t is nil. It overrides
// the user's settings, so that the build is reproducible.
func goEnv(t *target) []string {
	env := []string{
		"GOWORK=", "GOFLAGS=-trimpath", "GOEXPERIMENT=", "GOFIPS140=", "GODEBUG=",
		"CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0",
	}
	if t == nil {
		return append(env, "GOOS=", "GOARCH=")
	}
	return append(env, "GOOS="+t.goos, "GOARCH="+t.goarch)
}

// buildPrograms builds the programs of every target.
func (r *release) buildPrograms(ctx context.Context) error {
	for _, t := range targets {
		if err := os.MkdirAll(r.binDir(t), 0o755); err != nil {
			return fmt.Errorf("creating the bin directory: %w", err)
		}
		flags := "-s -w -X github.com/slimfaas/slimfaas/shared/telemetry.Version=" + r.version
		args := []string{"build", "-buildvcs=false", "-ldflags", flags, "-o", r.binDir(t) + "/"}
		if _, err := r.runCommand(ctx, goEnv(&t), "go", append(args, t.programs...)...); err != nil {
			return fmt.Errorf("for %s: %w", t, err)
		}
	}
	return nil
}

// runCommand runs a command in the repository root and returns its standard output. extraEnv, which may be
// nil, is added to the environment.
func (r *release) runCommand(ctx context.Context, extraEnv []string, name string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, name, args...)
	c.Dir, c.Env = r.root, append(os.Environ(), extraEnv...)
	var out, stderr bytes.Buffer
	c.Stdout = &out
	c.Stderr = &stderr
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, stderr.Bytes())
	}
	return out.String(), nil
}
