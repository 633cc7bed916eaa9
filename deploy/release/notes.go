package main

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// notesFile holds the release notes. The CI workflow uses it as the description of the release, and does not
// publish it for download.
const notesFile = "notes.txt"

// upgradeNotesPage has a section of steps for each earlier version, from the newest to the oldest.
const upgradeNotesPage = "docs/reference/upgrade-notes.md"

// writeNotes writes the release notes: the behaviour changes from upgradeNotesPage, and the commits since the
// last release.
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
	baseURL := "https://github.com/slimfaas/slimfaas/blob/" + r.version + "/"
	intro := "[How to install it](" + baseURL + "docs/getting-started/install.md), and [how to upgrade](" + baseURL +
		"docs/operations/upgrade.md).\n\n"
	return r.writeText(notesFile, intro+"## Changes in behaviour\n\n"+makeLinksAbsolute(changes, baseURL)+
		"\n\n## Commits since "+previousRelease+"\n\n"+commits)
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
		return "](" + baseURL + path.Join(path.Dir(upgradeNotesPage), linkTarget) + ")"
	})
}
