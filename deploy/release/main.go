// Command release writes all artifacts of a release to dist/: archives, packages, images, and the deployment
// files that refer to them.
//
// `make release VERSION=v0.1.0` runs it. The output is reproducible: nothing in dist/ depends on the clock,
// the host, the user or the order of a directory. It needs Go and git, and uses the network only for Go
// modules.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// run executes `release make` or `release push`.
func run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("release", flag.ExitOnError)
	version := flags.String("version", "", "version to release, such as v0.1.0")
	root := flags.String("root", "../..", "root directory of the clone")
	out := flags.String("out", "dist", "directory to write to or publish from, relative to the clone")
	hostPlatformOnly := flags.Bool("here", false,
		"build archives and packages only for this machine's platform, for testing")
	images := flags.String("images", "", "registry path to publish the images to, such as ghcr.io/slimfaas")
	if len(args) == 0 {
		return errors.New("expected `release make` or `release push`")
	}
	_ = flags.Parse(args[1:]) // exits on error
	r := &release{version: *version, imageRepo: *images}
	var err error
	r.root, err = filepath.Abs(*root)
	if err != nil {
		return fmt.Errorf("finding the clone: %w", err)
	}
	r.outDir = *out
	if !filepath.IsAbs(r.outDir) {
		r.outDir = filepath.Join(r.root, r.outDir)
	}
	if !versionPattern.MatchString(r.version) {
		return fmt.Errorf("VERSION=%s is not a release version: expected one such as v0.1.0", r.version)
	}
	if r.imageRepo == "" {
		return errors.New("-images is required: the registry path to publish the images to")
	}
	switch args[0] {
	case "make":
		if *hostPlatformOnly {
			targets = slices.DeleteFunc(targets, func(t target) bool {
				return t.goos != runtime.GOOS || t.goarch != runtime.GOARCH
			})
		}
		return r.build(ctx, *hostPlatformOnly)
	case "push":
		return r.pushImages(ctx)
	}
	return fmt.Errorf("unknown command %s: expected make or push", args[0])
}

// versionPattern matches semantic versions that archives, packages, charts and Go modules all interpret in
// the same way.
var versionPattern = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$`)

// release holds the parameters of the release that is being built or pushed.
type release struct {
	version   string    // such as v0.1.0
	imageRepo string    // the prefix of image names, such as ghcr.io/slimfaas
	root      string    // the repository's root directory
	outDir    string    // the artifacts to publish
	workDir   string    // intermediate files
	timestamp time.Time // the modification time of every file; see sourceDate
}

// build fills the output directory. Steps pass files to later ones through r.workDir. If hostPlatformOnly is
// set, it stops after the archives and packages.
func (r *release) build(ctx context.Context, hostPlatformOnly bool) error {
	var err error
	r.timestamp, err = r.sourceDate(ctx)
	if err != nil {
		return err
	}
	r.workDir, err = os.MkdirTemp("", "slimfaas-release-")
	if err != nil {
		return fmt.Errorf("creating the work directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(r.workDir) }()
	if err := errors.Join(os.RemoveAll(r.outDir), os.MkdirAll(r.outDir, 0o755)); err != nil {
		return fmt.Errorf("emptying the output directory: %w", err)
	}
	type step struct {
		name string
		run  func(context.Context) error
	}
	steps := []step{
		{"programs", r.buildPrograms},
		{"licences and bill of materials", r.writeLicencesAndSBOM},
		{"manual pages and completion", r.generateManAndCompletion},
		{"archives", r.writeArchives},
		{"packages", r.writePackages},
	}
	if !hostPlatformOnly {
		steps = append(steps, []step{
			{"images", r.writeImages},
			{"compose file, Kubernetes objects and chart", r.writeDeploymentFiles},
			{"notes", r.writeNotes},
			{"checksums", r.writeChecksums},
		}...)
	}
	for _, step := range steps {
		startedAt := time.Now()
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("release %s: %s (%s)\n", r.version, step.name, time.Since(startedAt).Round(time.Second/10))
	}
	return nil
}

// sourceDate returns the timestamp of the release: SOURCE_DATE_EPOCH if it is set, and otherwise the time of
// the commit.
func (r *release) sourceDate(ctx context.Context) (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		var err error
		// %ct is the commit time in Unix seconds. The nil means no extra environment variables.
		text, err = r.runCommand(ctx, nil, "git", "log", "-1", "--format=%ct")
		if err != nil {
			return time.Time{}, err
		}
		if uncommittedChanges, err := r.runCommand(ctx, nil, "git", "status", "--porcelain"); err != nil {
			return time.Time{}, err
		} else if uncommittedChanges != "" {
			fmt.Fprintln(os.Stderr, "release: the working tree has uncommitted changes, so this release is not reproducible")
		}
	}
	seconds, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("reading the time of the release: %w", err)
	}
	return time.Unix(seconds, 0).UTC(), nil
}
