package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// repository is what is committed, or will be: files by their path from the root.
type repository struct {
	root    string
	files   []string
	text    map[string]string          // of the files that are looked at
	known   map[string]bool            // files and folders
	anchors map[string]map[string]bool // by page
	tests   []string                   // names of all test functions, sorted
}

// decisionsPage has a numbered heading for each decision.
const decisionsPage = "docs/develop/decisions.md"

var (
	looked    = regexp.MustCompile(`\.(md|mk|go|ya?ml|sh|proto|tpl|conf)$|(^|/)(Makefile|Dockerfile|Caddyfile|run|kube)$`)
	testFunc  = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
	heading   = regexp.MustCompile(`(?m)^#{1,6} +(.+?) *#*$`)
	fence     = regexp.MustCompile("(?ms)^```.*?^```")
	linkText  = regexp.MustCompile(`!?\[([^\]]*)\]\([^)]*\)`)
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)|(?:src|href)="([^"]+)"`)
	pageName  = regexp.MustCompile(`[\w./:-]*\w\.md\b(#[\w-]+)?`)
	decision  = regexp.MustCompile(`\bADRs? (\d+(?:(?:, | and |–)\d+)*)`)
	comment   = regexp.MustCompile(`(?:^|\s)// .*`)
	digits    = regexp.MustCompile(`\d+`)
	placeName = regexp.MustCompile(
		`(?:^|[\s"'(\x60])((?:edge|queue|scaler|shared|deploy|integration|docs|\.tools|\.ci)/[\w./*-]*\w)`)
	testName  = regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z]\w+`)
	elsewhere = regexp.MustCompile(`§|\b[Ll]aw \d`)
	standard  = regexp.MustCompile(`RFC \d+,? §`)
)

// list names the files of a clone by git, and those of a plain copy of the sources by looking.
func list(root string) ([]string, error) {
	if _, err := os.Stat(filepath.Join(root, ".git")); err == nil {
		command := exec.Command("git", "ls-files", "--cached", "--others", "--exclude-standard")
		command.Dir = root
		out, err := command.Output()
		if err != nil {
			return nil, fmt.Errorf("list the files of the repository: %w", err)
		}
		return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
	}
	var files []string
	err := filepath.WalkDir(root, func(at string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{"bin", "node_modules", ".slimfaas"}, entry.Name()):
			return filepath.SkipDir
		case entry.IsDir():
			return nil
		}
		name, err := filepath.Rel(root, at)
		files = append(files, filepath.ToSlash(name))
		return err
	})
	return files, err
}

func openRepository(root string) (*repository, error) {
	files, err := list(root)
	if err != nil {
		return nil, err
	}
	r := &repository{
		root: root, text: map[string]string{}, known: map[string]bool{".": true}, anchors: map[string]map[string]bool{},
	}
	for _, name := range files {
		if info, err := os.Stat(filepath.Join(root, name)); err != nil || info.IsDir() {
			continue // removed and not committed yet
		}
		r.files = append(r.files, name)
		for at := name; at != "."; at = path.Dir(at) {
			r.known[at] = true
		}
		if !looked.MatchString(name) || strings.Contains(name, "/testdata/") {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		r.text[name] = string(raw)
		if strings.HasSuffix(name, ".md") {
			r.anchors[name] = anchorsOf(string(raw))
		}
		for _, found := range testFunc.FindAllStringSubmatch(string(raw), -1) {
			r.tests = append(r.tests, found[1])
		}
	}
	slices.Sort(r.tests)
	return r, nil
}

// anchorsOf are the fragments under which GitHub shows the headings of a page.
func anchorsOf(page string) map[string]bool {
	anchors, seen := map[string]bool{}, map[string]int{}
	for _, found := range heading.FindAllStringSubmatch(fence.ReplaceAllString(page, ""), -1) {
		slug := strings.Map(func(c rune) rune {
			switch {
			case unicode.IsLetter(c), unicode.IsDigit(c), c == '-', c == '_':
				return unicode.ToLower(c)
			case c == ' ':
				return '-'
			}
			return -1
		}, linkText.ReplaceAllString(found[1], "$1"))
		if n := seen[slug]; n > 0 {
			anchors[fmt.Sprintf("%s-%d", slug, n)] = true
		} else {
			anchors[slug] = true
		}
		seen[slug]++
	}
	return anchors
}

// check finds what is named and is not there, one line each.
func (r *repository) check() []string {
	var findings []string
	for _, name := range r.files {
		text, ok := r.text[name]
		if !ok || name == "integration/docs/check_test.go" {
			continue
		}
		number := 0
		for line := range strings.Lines(text) {
			number++
			for _, finding := range r.line(name, line) {
				findings = append(findings, fmt.Sprintf("%s:%d: %s", name, number, finding))
			}
		}
	}
	return append(findings, r.checkPackageComments()...)
}

func (r *repository) line(name, line string) (findings []string) {
	say := func(format string, a ...any) { findings = append(findings, fmt.Sprintf(format, a...)) }
	page := strings.HasSuffix(name, ".md")
	if page {
		for _, found := range link.FindAllStringSubmatch(line, -1) {
			if target := found[1] + found[2]; !strings.Contains(target, ":") && !r.leads(path.Dir(name), name, target) {
				say("the link to %s leads nowhere", target)
			}
		}
		line = linkText.ReplaceAllString(line, "")
		for _, test := range testName.FindAllString(line, -1) {
			if at, _ := slices.BinarySearch(r.tests, test); at == len(r.tests) || !strings.HasPrefix(r.tests[at], test) {
				say("there is no test %s", test)
			}
		}
	}
	for _, found := range pageName.FindAllString(line, -1) {
		if !strings.Contains(found, ":") && !r.leads(".", name, found) && !r.leads(path.Dir(name), name, found) {
			say("there is no page %s", found)
		}
	}
	for _, found := range decision.FindAllStringSubmatch(line, -1) {
		for _, n := range digits.FindAllString(found[1], -1) {
			if !strings.Contains(r.text[decisionsPage], "\n## "+n+". ") {
				say("there is no ADR %s", n)
			}
		}
	}
	if strings.HasSuffix(name, ".go") { // what is not a comment may be anything
		line = comment.FindString(line)
	}
	for _, found := range placeName.FindAllStringSubmatch(line, -1) {
		if strings.HasPrefix(found[1], "deploy/slimfaas-") || strings.Contains(line, "mkdir ") {
			// kubectl's name of a Deployment; a folder to come
			continue
		}
		if !r.holds(found[1]) && !r.holds(path.Join(path.Dir(name), found[1])) {
			say("there is no %s", found[1])
		}
	}
	if found := elsewhere.FindString(standard.ReplaceAllString(line, "")); found != "" {
		say("%q is a section of no document that is here: name the page and its heading, or say what it says", found)
	}
	return findings
}

// leads says whether a link from a folder leads to a file, and to a heading where it has a fragment.
func (r *repository) leads(from, page, target string) bool {
	file, fragment, _ := strings.Cut(target, "#")
	if file == "" {
		file = page
	} else {
		file = path.Join(from, file)
	}
	return r.known[file] && (fragment == "" || r.anchors[file] == nil || r.anchors[file][fragment])
}

// holds says whether there is such a file or folder; the name may be a pattern, or end in a Go name.
func (r *repository) holds(place string) bool {
	for _, p := range []string{place, strings.TrimSuffix(place, path.Ext(place))} {
		if r.known[p] {
			return true
		}
		if found, err := filepath.Glob(filepath.Join(r.root, p)); err == nil && len(found) > 0 &&
			strings.ContainsAny(p, "*") {
			return true
		}
	}
	return false
}
