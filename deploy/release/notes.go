package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// notesFile is not a download. The workflow uses it as the description of the release.
const notesFile = "notes.txt"

// writeNotes writes the release notes: the behaviour changes from docs/upgrade.md, and the commits since the
// last release.
func (r *release) writeNotes(ctx context.Context) error {
	page, err := os.ReadFile(filepath.Join(r.root, "docs/upgrade.md"))
	if err != nil {
		return fmt.Errorf("reading the upgrade guide: %w", err)
	}
	since, changes, err := latestChanges(string(page))
	if err != nil {
		return err
	}
	tag, err := r.runCommand(ctx, nil, "git", "describe", "--tags", "--abbrev=0", "--match=v*",
		"--exclude="+r.version, "HEAD")
	if err == nil {
		since = strings.TrimSpace(tag) // the first release has no earlier tag
	}
	commits, err := r.runCommand(ctx, nil, "git", "log", "--no-merges", "--format=- %s", since+"..HEAD")
	if err != nil {
		return err
	}
	baseURL := "https://github.com/slimfaas/slimfaas/blob/" + r.version + "/"
	pages := "[How to install it](" + baseURL + "docs/install.md), and [how to upgrade](" + baseURL +
		"docs/upgrade.md).\n\n"
	return r.writeText(notesFile, pages+"## What behaves otherwise\n\n"+makeLinksAbsolute(changes, baseURL)+
		"\n\n## Commits since "+since+"\n\n"+commits)
}

// latestChanges returns the newest "Since COMMIT" section of the upgrade guide, and that commit.
func latestChanges(page string) (since, changes string, err error) {
	_, rest, found := strings.Cut(page, "\n### Since ")
	since, rest, _ = strings.Cut(rest, "\n")
	if !found {
		return "", "", errors.New("docs/upgrade.md has no section that begins with `### Since COMMIT`")
	}
	changes, _, _ = strings.Cut(rest, "\n### ")
	changes, _, _ = strings.Cut(changes, "\n## ")
	return since, strings.TrimSpace(changes), nil
}

// relativeLink matches a Markdown link to another file of the repository.
var relativeLink = regexp.MustCompile(`\]\(([^):]+)\)`)

// makeLinksAbsolute rewrites the relative links of a text from docs/upgrade.md. baseURL is the URL of the
// repository's root.
func makeLinksAbsolute(text, baseURL string) string {
	return relativeLink.ReplaceAllStringFunc(text, func(link string) string {
		to := relativeLink.FindStringSubmatch(link)[1]
		if strings.HasPrefix(to, "#") {
			return "](" + baseURL + "docs/upgrade.md" + to + ")"
		}
		return "](" + baseURL + "docs/" + to + ")"
	})
}
