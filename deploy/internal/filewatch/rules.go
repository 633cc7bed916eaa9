package filewatch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/git-pkgs/gitignore"
)

const (
	ignoreFile = ".gitignore"
	// maxIgnoreFile is more than people write into one.
	maxIgnoreFile = 1 << 20
)

// rules say what no person writes.
type rules struct {
	dir   string
	above string // the path from the top of the repository to dir
	git   *gitignore.Matcher
}

// newRules reads those of the repository that dir lies in, down to dir.
func newRules(dir string) *rules {
	top := dir
	for at := dir; ; at = filepath.Dir(at) {
		if _, err := os.Stat(filepath.Join(at, ".git")); err == nil {
			top = at
			break
		}
		if at == filepath.Dir(at) {
			break
		}
	}
	r := &rules{dir: dir, git: gitignore.New(top, gitignore.MaxIgnoreFileSize(maxIgnoreFile))}
	r.above, _ = filepath.Rel(top, dir) // top is above dir
	for at := range r.above {
		if os.IsPathSeparator(r.above[at]) {
			r.git.AddFromFile(filepath.Join(top, r.above[:at], ignoreFile), filepath.ToSlash(r.above[:at]))
		}
	}
	return r
}

// read adds the rules that a folder has of its own.
func (r *rules) read(name string) {
	if within := filepath.ToSlash(filepath.Join(r.above, name)); within != "." { // those on top are there
		r.git.AddFromFile(filepath.Join(r.dir, name, ignoreFile), within)
	}
}

// libraries are folders that package managers and tools fill.
var libraries = map[string]bool{
	"node_modules":     true,
	"bower_components": true,
	"__pycache__":      true,
	"venv":             true,
	"virtualenv":       true,
	"site-packages":    true,
}

// leaveOut says whether a file or a folder is none that people write.
func (r *rules) leaveOut(name string, folder bool) bool {
	base := filepath.Base(name)
	if folder {
		if libraries[base] || strings.HasPrefix(base, ".") { // .git, .venv, .next, .idea, .slimfaas
			return true
		}
		if _, err := os.Stat(filepath.Join(r.dir, name, "pyvenv.cfg")); err == nil {
			return true
		}
	} else if ofEditors.MatchString(base) {
		return true
	} else if base == ".env" || strings.HasPrefix(base, ".env.") {
		return false // usually in .gitignore, and yet written by people
	}
	return r.git.MatchPath(filepath.ToSlash(filepath.Join(r.above, name)), folder)
}

// ofEditors are files that editors and file managers make beside those that people write.
var ofEditors = regexp.MustCompile(
	`^(?:\.#.*|#.*#|.*~|.*\.sw[a-z]|4913|.*___jb_(?:tmp|old)___|\.goutputstream-.*|\.DS_Store|Thumbs\.db|desktop\.ini|` +
		`\.fuse_hidden.*|\.nfs.*|.*\.(?:tmp|temp|bak|orig|part|crdownload))$`,
)

// written by programs: what they say, keep and compile. No function reads such a file when it starts, but that of an
// earlier run.
var ofPrograms = regexp.MustCompile(`(?i)(?:\.log(?:[.-].*)?|-(?:journal|wal|shm)|` +
	`\.(?:pid|sock|py[co]|class|o|db|db3|sqlite|sqlite3|s3db|rdb|aof|ldb|mdb))$`)

// ofPeople are the sources of programs and pages. Functions hardly ever write one.
var ofPeople = regexp.MustCompile(`(?i)(?:^(?:makefile|dockerfile|gemfile|procfile|rakefile|\.env.*)|` +
	`\.(?:pyi?|[cm]?[jt]sx?|vue|svelte|astro|rb|erb|haml|slim|rake|ru|php|phtml|twig|go|rs|java|kts?|scala|clj|exs?|` +
	`[hl]?eex|cs|fs|vb|cshtml|razor|html?|s?css|sass|less|styl|jinja2?|j2|ejs|hbs|pug|mustache|tmpl|gohtml|graphql|gql|` +
	`proto|sh|lua|p[lm]|dart|swift|c|cc|cpp|h|hpp))$`)
