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

// writeNotes writes the release notes: the behaviour changes from docs/operations/upgrade.md, and the commits since the
// last release.
func (r *release) writeNotes(ctx context.Context) error {
	upgradeGuide, err := os.ReadFile(filepath.Join(r.root, "docs/operations/upgrade.md"))
	if err != nil {
		return fmt.Errorf("reading the upgrade guide: %w", err)
	}
	previousRelease, changes, err := latestChanges(string(upgradeGuide))
	if err != nil {
		return err
	}
	// Find the tag of the previous release. The nil argument means no extra environment variables.
	tag, err := r.runCommand(ctx, nil, "git", "describe", "--tags", "--abbrev=0", "--match=v*",
		"--exclude="+r.version, "HEAD")
	if err == nil {
		previousRelease = strings.TrimSpace(tag) // without an earlier tag, the commit from the upgrade guide is used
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

// stepsHeader begins the upgrade guide's table of steps, whose rows are ordered from the newest version to the oldest.
const stepsHeader = "| Coming from | What affects you | What to do |\n|---|---|---|\n"

// latestChanges returns the newest version in the upgrade guide's table of steps, and a table of that version's rows.
func latestChanges(upgradeGuide string) (previousRelease, changes string, err error) {
	_, rows, _ := strings.Cut(upgradeGuide, stepsHeader)
	firstCell, _, found := strings.Cut(rows, " | ")
	if !found {
		return "", "", fmt.Errorf("docs/operations/upgrade.md has no table that begins with %q", stepsHeader)
	}
	var table strings.Builder
	for row := range strings.Lines(rows) {
		if strings.HasPrefix(row, firstCell+" | ") {
			table.WriteString(row)
		}
	}
	return strings.Trim(firstCell, "|` "), stepsHeader + strings.TrimSpace(table.String()), nil
}

// relativeLink matches a Markdown link to another file of the repository.
var relativeLink = regexp.MustCompile(`\]\(([^):]+)\)`)

// makeLinksAbsolute rewrites the relative links of a text from docs/operations/upgrade.md. baseURL is the URL of the
// repository's root.
func makeLinksAbsolute(text, baseURL string) string {
	return relativeLink.ReplaceAllStringFunc(text, func(link string) string {
		linkTarget := relativeLink.FindStringSubmatch(link)[1]
		if strings.HasPrefix(linkTarget, "#") {
			return "](" + baseURL + "docs/operations/upgrade.md" + linkTarget + ")"
		}
		return "](" + baseURL + path.Join("docs/operations", linkTarget) + ")"
	})
}
