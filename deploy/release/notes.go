package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// notesFile holds the release notes. The CI workflow uses it as the description of the release, and does not
// publish it for download.
const notesFile = "notes.txt"

// upgradeNotesPage has a section of steps for each release, from the newest to the oldest.
const upgradeNotesPage = "CHANGELOG.md"

const repositoryURL = "https://github.com/slimfaas/slimfaas"

// installStepsTemplate is Markdown, with placeholders in braces. The manual builds SlimFaas from source, so the
// notes have their own steps.
//
//go:embed install-steps.txt
var installStepsTemplate string

// writeNotes writes the release notes: the steps to install it, the behaviour changes from upgradeNotesPage, and
// the commits since the last release.
func (r *release) writeNotes(ctx context.Context) error {
	upgradeNotes, err := os.ReadFile(filepath.Join(r.root, upgradeNotesPage))
	if err != nil {
		return fmt.Errorf("reading the upgrade notes: %w", err)
	}
	previousRelease, changes, err := latestChanges(string(upgradeNotes))
	if err != nil {
		return err
	}
	// Find the tag of the previous release. The nil argument means no extra environment variables.
	tag, err := r.runCommand(ctx, nil, "git", "describe", "--tags", "--abbrev=0", "--match=v*",
		"--exclude="+r.version, "HEAD")
	if err == nil {
		previousRelease = strings.TrimSpace(tag) // without an earlier tag, the commit from the upgrade notes is used
	}
	commits, err := r.runCommand(ctx, nil, "git", "log", "--no-merges", "--format=- %s", previousRelease+"..HEAD")
	if err != nil {
		return err
	}
	changes = makeLinksAbsolute(changes, r.sourceURL()+"/")
	return r.writeText(notesFile, r.installSteps()+"\n## Changes in behaviour\n\n"+changes+
		"\n\n## Commits since "+previousRelease+"\n\n"+commits)
}

// sourceURL returns the URL of the repository's root at the release's tag.
func (r *release) sourceURL() string { return repositoryURL + "/blob/" + r.version }

// installSteps returns the steps that install the release from its files and images.
func (r *release) installSteps() string {
	return strings.NewReplacer(
		"{version}", r.version,
		"{images}", r.imageRepo,
		"{chart}", r.chartFile(),
		"{download}", repositoryURL+"/releases/download/"+r.version,
		"{source}", r.sourceURL(),
	).Replace(installStepsTemplate)
}

// latestChanges returns the newest version in the upgrade notes, and the text of its section.
func latestChanges(upgradeNotes string) (previousRelease, changes string, err error) {
	const headingPrefix = "\n## From "
	_, sections, found := strings.Cut(upgradeNotes, headingPrefix)
	if !found {
		return "", "", fmt.Errorf("%s has no heading that begins with %q", upgradeNotesPage, headingPrefix)
	}
	newest, _, _ := strings.Cut(sections, headingPrefix)
	version, text, _ := strings.Cut(newest, "\n")
	return strings.Trim(version, "`"), strings.TrimSpace(text), nil
}

// relativeLink matches a Markdown link to another file of the repository.
var relativeLink = regexp.MustCompile(`\]\(([^):]+)\)`)

// makeLinksAbsolute rewrites the relative links of a text from upgradeNotesPage. baseURL is the URL of the
// repository's root.
func makeLinksAbsolute(text, baseURL string) string {
	return relativeLink.ReplaceAllStringFunc(text, func(link string) string {
		linkTarget := relativeLink.FindStringSubmatch(link)[1]
		if strings.HasPrefix(linkTarget, "#") {
			return "](" + baseURL + upgradeNotesPage + linkTarget + ")"
		}
		return "](" + baseURL + linkTarget + ")"
	})
}
