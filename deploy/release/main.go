// Command release fills dist/ with everything that a release consists of: archives, packages, images, and the files
// that name them.
//
// `make release VERSION=v0.1.0` runs it. From one commit it makes the same bytes on every machine: nothing in dist/
// comes from the clock, the host, the user or the order of a folder. It needs Go and git, and no network beyond that
// for Go modules.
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
	err := command(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// command is `release make` or `release push`.
func command(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("release", flag.ExitOnError)
	version := flags.String("version", "", "the release, as in v0.1.0")
	root := flags.String("root", "../..", "the clone")
	out := flags.String("out", "dist", "the folder to fill, or to publish from; seen from the clone")
	here := flags.Bool("here", false, "only the archives and packages for this kind of machine, to test them")
	images := flags.String("images", "", "where the images are published, as in ghcr.io/slimfaas")
	if len(args) == 0 {
		return errors.New("say `release make` or `release push`")
	}
	_ = flags.Parse(args[1:]) // it exits by itself
	r := &release{version: *version, images: *images}
	var err error
	if r.root, err = filepath.Abs(*root); err != nil {
		return fmt.Errorf("finding the clone: %w", err)
	}
	r.out = *out
	if !filepath.IsAbs(r.out) {
		r.out = filepath.Join(r.root, r.out)
	}
	if !versions.MatchString(r.version) {
		return fmt.Errorf("VERSION=%s is no version of a release: write one such as v0.1.0", r.version)
	}
	if r.images == "" {
		return errors.New("-images is missing: where are they published?")
	}
	switch args[0] {
	case "make":
		if *here {
			targets = slices.DeleteFunc(targets, func(t target) bool { return t.system != runtime.GOOS || t.processor != runtime.GOARCH })
		}
		return r.make(ctx, *here)
	case "push":
		return r.push(ctx)
	}
	return fmt.Errorf("release %s is unknown: there are make and push", args[0])
}

// versions of releases are semantic ones, which archives, packages, charts and Go modules all read in the same way.
var versions = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$`)

// release is one that is being made.
type release struct {
	version string    // v0.1.0
	images  string    // ghcr.io/slimfaas
	root    string    // the clone
	out     string    // what is published
	work    string    // what is not
	when    time.Time // of its commit, and of every file in it
}

// make fills the folder. What it needs from an earlier step lies in r.work.
func (r *release) make(ctx context.Context, here bool) error {
	var err error
	if r.when, err = r.time(ctx); err != nil {
		return err
	}
	if r.work, err = os.MkdirTemp("", "slimfaas-release-"); err != nil {
		return fmt.Errorf("making a folder to work in: %w", err)
	}
	defer func() { _ = os.RemoveAll(r.work) }()
	if err := errors.Join(os.RemoveAll(r.out), os.MkdirAll(r.out, 0o755)); err != nil {
		return fmt.Errorf("emptying the folder of the release: %w", err)
	}
	type step struct {
		name string
		do   func(context.Context) error
	}
	steps := []step{
		{"programs", r.programs},
		{"licences and bill of materials", r.libraries},
		{"manual pages and completion", r.pages},
		{"archives", r.archives},
		{"packages", r.packages},
	}
	if !here {
		steps = append(steps, []step{
			{"images", r.ociArchives},
			{"compose file, Kubernetes objects and chart", r.manifests},
			{"notes", r.notes},
			{"checksums", r.checksums},
		}...)
	}
	for _, step := range steps {
		began := time.Now()
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("release %s: %s (%s)\n", r.version, step.name, time.Since(began).Round(time.Second/10))
	}
	return nil
}

// time of everything in the release: SOURCE_DATE_EPOCH, or that of the commit.
func (r *release) time(ctx context.Context) (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		var err error
		if text, err = r.run(ctx, nil, "git", "log", "-1", "--format=%ct"); err != nil {
			return time.Time{}, err
		}
		if changed, err := r.run(ctx, nil, "git", "status", "--porcelain"); err != nil {
			return time.Time{}, err
		} else if changed != "" {
			fmt.Fprintln(os.Stderr, "release: some changes belong to no commit, so nobody can make this release again")
		}
	}
	seconds, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("reading the time of the release: %w", err)
	}
	return time.Unix(seconds, 0).UTC(), nil
}
