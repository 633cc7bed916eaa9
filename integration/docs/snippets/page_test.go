package snippets

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repositoryRoot = "../../.."

// block is a fenced code block.
type block struct {
	line     int
	language string
	options  []string // the words after the language
	text     string
}

// fileName returns the name under which the block is saved, or "" if it is not.
func (b block) fileName() string {
	for _, option := range b.options {
		if name, ok := strings.CutPrefix(option, "file="); ok {
			return name
		}
	}
	return ""
}

// listPages returns the paths of README.md and all pages in docs/, relative to the repository's root.
func listPages(t *testing.T) []string {
	t.Helper()
	pages := []string{"README.md"}
	err := fs.WalkDir(os.DirFS(repositoryRoot), "docs", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "node_modules" {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

var (
	fencePattern       = regexp.MustCompile("^( *)```(.*)$")
	sharedFilesPattern = regexp.MustCompile(`^<!-- files: (\S+) -->$`)
)

// readBlocks returns the code blocks of a page, including the files that it takes from elsewhere.
func readBlocks(t *testing.T, page string) []block {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(repositoryRoot, page))
	if err != nil {
		t.Fatal(err)
	}
	var blocks []block
	var indent string
	inBlock := false
	for i, line := range strings.Split(string(content), "\n") {
		fence, shared := fencePattern.FindStringSubmatch(line), sharedFilesPattern.FindStringSubmatch(line)
		switch {
		case fence != nil && inBlock:
			inBlock = false
		case fence != nil:
			language, options, _ := strings.Cut(fence[2], " ")
			blocks = append(blocks, block{line: i + 1, language: language, options: strings.Fields(options)})
			inBlock = true
			indent = fence[1]
		case inBlock:
			blocks[len(blocks)-1].text += strings.TrimPrefix(line, indent) + "\n"
		case shared != nil:
			for _, b := range readSharedFiles(t, filepath.Join(filepath.Dir(page), shared[1])) {
				isKnown := slices.ContainsFunc(blocks, func(other block) bool { return other.fileName() == b.fileName() })
				if b.fileName() != "" && !isKnown {
					blocks = append(blocks, b)
				}
			}
		}
	}
	return blocks
}

// readSharedFiles returns the blocks of a page, or the files of an example's directory as blocks.
func readSharedFiles(t *testing.T, path string) []block {
	t.Helper()
	if strings.HasSuffix(path, ".md") {
		return readBlocks(t, path)
	}
	entries, err := os.ReadDir(filepath.Join(repositoryRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	var blocks []block
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(repositoryRoot, path, entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		blocks = append(blocks, block{
			language: strings.TrimPrefix(filepath.Ext(entry.Name()), "."),
			options:  []string{"file=" + entry.Name()},
			text:     string(content),
		})
	}
	return blocks
}

// command is one command of a console block, with the output that the page shows.
type command struct {
	line       int
	text, want string
}

// parseCommands splits a console block into commands. A backslash continues a command on the next line.
func parseCommands(b block) []command {
	var commands []command
	for i, line := range strings.Split(strings.TrimSuffix(b.text, "\n"), "\n") {
		if text, ok := strings.CutPrefix(line, "$ "); ok || len(commands) == 0 {
			commands = append(commands, command{line: b.line + 1 + i, text: text})
		} else if last := &commands[len(commands)-1]; strings.HasSuffix(last.text, `\`) {
			last.text += "\n" + line
		} else {
			last.want += line + "\n"
		}
	}
	return commands
}

var (
	// volatilePattern matches the dates, times, durations and IDs that differ from run to run.
	volatilePattern = regexp.MustCompile(`\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|\b[0-9a-f]{12,}\b` +
		`|\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?)?` +
		`|\w{3}, \d\d \w{3} \d{4}|\d\d:\d\d:\d\d(\.\d+)?` +
		`|\b(\d+(\.\d+)? ?(ms|µs|s|m|h|d))+\b`)
	spacePattern = regexp.MustCompile(`[ \t\r]+`)
)

// normalize returns the non-empty lines of an output, without what may differ between runs.
func normalize(output string) string {
	var b strings.Builder
	for line := range strings.Lines(volatilePattern.ReplaceAllString(output, "#")) {
		if line = strings.TrimSpace(spacePattern.ReplaceAllString(line, " ")); line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

// outputMatches reports whether a command's output is what a page shows.
func outputMatches(shown, output string) bool {
	pattern := "^"
	for line := range strings.Lines(normalize(shown)) {
		if line == "…\n" {
			pattern += `(.*\n)*`
		} else {
			pattern += strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")
		}
	}
	return regexp.MustCompile(pattern + "$").MatchString(normalize(output))
}

func TestOutputMatches(t *testing.T) {
	for _, c := range []struct {
		shown, output string
		want          bool
	}{
		{"shop  sleeps in 53s", "shop sleeps in 1m2s\r\n\n", true},
		{"HTTP/1.1 202 …\n…\nok", "HTTP/1.1 202 Accepted\nA: b\nC: d\n\nok", true},
		{"at 2026-01-02T03:04:05Z", "at 2027-11-12T13:14:15.5+01:00", true},
		{"HTTP/1.1 202 …", "HTTP/1.1 404 Not Found", false},
		{"ok", "ok\nwarning", false},
		{"a…c", "a\nc", false},
		{"1 replica", "2 replica", false},
	} {
		if got := outputMatches(c.shown, c.output); got != c.want {
			t.Errorf("outputMatches(%q, %q) = %v, want %v", c.shown, c.output, got, c.want)
		}
	}
}
