package main

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// generateManAndCompletion builds and runs slimfaas to write its manual pages and shell completions to
// r.workDir/share.
func (r *release) generateManAndCompletion(ctx context.Context) error {
	// started under this name, slimfaas writes its manual pages and completions
	program := filepath.Join(r.workDir, "pages")
	// goEnv(nil) builds for this machine instead of a release target.
	_, err := r.runCommand(ctx, goEnv(nil), "go", "build", "-buildvcs=false", "-tags", "pages", "-o", program, cliPackage)
	if err != nil {
		return err
	}
	sourceDateEnv := fmt.Sprintf("SOURCE_DATE_EPOCH=%d", r.timestamp.Unix())
	_, err = r.runCommand(ctx, []string{sourceDateEnv}, program, filepath.Join(r.workDir, "share"))
	return err
}

// writePackages writes a .deb and an .rpm for each Linux target.
func (r *release) writePackages(context.Context) error {
	for _, t := range targets {
		if t.goos != "linux" {
			continue
		}
		for _, format := range []string{"deb", "rpm"} {
			if err := r.writePackage(t, format); err != nil {
				return fmt.Errorf("%s for %s: %w", format, t, err)
			}
		}
	}
	return nil
}

func (r *release) writePackage(t target, format string) error {
	contents, err := r.packageContents(t, format)
	if err != nil {
		return err
	}
	scriptPath := func(name string) string { return filepath.Join(r.root, "deploy/release/package", name) }
	info := nfpm.WithDefaults(&nfpm.Info{
		Name:       "slimfaas",
		Arch:       t.goarch,
		Platform:   t.goos,
		Version:    r.version,
		Release:    "1",
		MTime:      r.timestamp,
		Section:    "net",
		Priority:   "optional",
		License:    "Apache-2.0",
		Homepage:   "https://github.com/slimfaas/slimfaas",
		Maintainer: "The SlimFaas authors <slimfaas@users.noreply.github.com>",
		Description: "Scale HTTP services to zero and wake them on demand\nSlimFaas starts a service when a request " +
			"arrives, and stores async calls until they succeed.",
		Overridables: nfpm.Overridables{
			Contents: contents,
			Umask:    0o022,
			Scripts: nfpm.Scripts{
				PostInstall: scriptPath("after-install.sh"),
				PreRemove:   scriptPath("before-remove.sh"),
				PostRemove:  scriptPath("after-remove.sh"),
			},
			RPM: nfpm.RPM{BuildHost: "localhost", Compression: "gzip:9"},
		},
	})
	if err := nfpm.PrepareForPackager(info, format); err != nil {
		return fmt.Errorf("preparing: %w", err)
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return fmt.Errorf("finding the packager: %w", err)
	}
	name := filepath.Join(r.outDir, "slimfaas_"+t.String()+"."+format)
	return createFile(name, func(w io.Writer) error { return packager.Package(info, w) })
}

// packageContents returns the files of a package. Debian and RPM systems keep zsh completions in different
// directories.
func (r *release) packageContents(t target, format string) (files.Contents, error) {
	var contents files.Contents
	// An empty contentType means a regular file.
	addContent := func(src, dst, contentType string, mode os.FileMode) {
		info := &files.ContentFileInfo{Mode: mode, MTime: r.timestamp}
		contents = append(contents, &files.Content{Source: src, Destination: dst, Type: contentType, FileInfo: info})
	}
	completionDir := filepath.Join(r.workDir, "share/completion")
	packageFilesDir := filepath.Join(r.root, "deploy/release/package")
	zshCompletionPath := "/usr/share/zsh/vendor-completions/_slimfaas"
	if format == "rpm" {
		zshCompletionPath = "/usr/share/zsh/site-functions/_slimfaas"
	}
	for _, dir := range []string{"/etc/slimfaas", "/usr/lib/slimfaas", "/usr/share/doc/slimfaas"} { // owned by the package
		addContent("", dir, files.TypeDir, 0o755)
	}
	addContent(r.cliPath(t), "/usr/bin/slimfaas", "", 0o755)
	addContent(filepath.Join(packageFilesDir, "slimfaas.service"), "/usr/lib/systemd/system/slimfaas.service", "", 0o644)
	addContent(filepath.Join(packageFilesDir, "prepare-state"), "/usr/lib/slimfaas/prepare-state", "", 0o755)
	addContent(filepath.Join(packageFilesDir, "slimfaas.local.yaml"), "/etc/slimfaas/slimfaas.local.yaml",
		files.TypeConfigNoReplace, 0o644)
	addContent(filepath.Join(completionDir, "slimfaas.bash"), "/usr/share/bash-completion/completions/slimfaas", "", 0o644)
	addContent(filepath.Join(completionDir, "slimfaas.zsh"), zshCompletionPath, "", 0o644)
	addContent(filepath.Join(completionDir, "slimfaas.fish"),
		"/usr/share/fish/vendor_completions.d/slimfaas.fish", "", 0o644)
	addContent(filepath.Join(r.root, "LICENSE"), "/usr/share/doc/slimfaas/copyright", "", 0o644)
	addContent(filepath.Join(r.workDir, libraryLicencesFile), "/usr/share/doc/slimfaas/"+libraryLicencesFile, "", 0o644)
	// List the files in share/man. The empty string adds no prefix to their names.
	manPages, err := listEntries(filepath.Join(r.workDir, "share"), "man", "")
	if err != nil {
		return nil, err
	}
	compressedDir := filepath.Join(r.workDir, "man")
	if err := os.MkdirAll(compressedDir, 0o755); err != nil {
		return nil, fmt.Errorf("creating a directory for manual pages: %w", err)
	}
	for _, page := range manPages {
		name := filepath.Join(compressedDir, page.name+".gz")
		if err := gzipManPage(page, name); err != nil {
			return nil, err
		}
		addContent(name, "/usr/share/man/man1/"+page.name+".gz", "", 0o644)
	}
	return contents, nil
}

// gzipManPage writes a compressed copy of a manual page, as distributions expect.
func gzipManPage(page archiveEntry, dst string) error {
	text, err := os.ReadFile(page.sourcePath)
	if err != nil {
		return fmt.Errorf("reading a manual page: %w", err)
	}
	return createFile(dst, func(w io.Writer) error {
		packed, err := gzip.NewWriterLevel(w, gzip.BestCompression)
		if err != nil {
			return fmt.Errorf("compressing: %w", err)
		}
		_, err = io.Copy(packed, strings.NewReader(string(text)))
		return errors.Join(err, packed.Close())
	})
}
