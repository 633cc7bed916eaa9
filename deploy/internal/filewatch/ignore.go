package filewatch

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

const (
	gitignoreFileName = ".gitignore"
	// maxIgnoreFileBytes is far above the size of any handwritten .gitignore.
	maxIgnoreFileBytes = 1 << 20
)

// ignoreRules decide which files and directories are not watched.
type ignoreRules struct {
	// dir is the watched directory.
	dir        string
	repoPrefix string // path of dir relative to the repository root
	gitMatcher *gitignore.Matcher
}

// newIgnoreRules loads the .gitignore files from the root of the enclosing repository down to the parent of
// dir. Those of dir and its subdirectories are added by loadGitignore. Outside a repository, dir counts as
// the root.
func newIgnoreRules(dir string) *ignoreRules {
	root := dir
	for ancestor := dir; ; ancestor = filepath.Dir(ancestor) {
		if _, err := os.Stat(filepath.Join(ancestor, ".git")); err == nil {
			root = ancestor
			break
		}
		if ancestor == filepath.Dir(ancestor) {
			break
		}
	}
	r := &ignoreRules{dir: dir, gitMatcher: gitignore.New(root, gitignore.MaxIgnoreFileSize(maxIgnoreFileBytes))}
	r.repoPrefix, _ = filepath.Rel(root, dir) // cannot fail: root contains dir
	for i := range r.repoPrefix {
		if os.IsPathSeparator(r.repoPrefix[i]) {
			r.gitMatcher.AddFromFile(filepath.Join(root, r.repoPrefix[:i], gitignoreFileName),
				filepath.ToSlash(r.repoPrefix[:i]))
		}
	}
	return r
}

// loadGitignore adds the .gitignore of a directory, whose path is relative to r.dir.
func (r *ignoreRules) loadGitignore(relativeDir string) {
	if repoRelativeDir := filepath.ToSlash(filepath.Join(r.repoPrefix, relativeDir)); repoRelativeDir != "." {
		// The condition skips the repository root, whose file gitignore.New has loaded.
		r.gitMatcher.AddFromFile(filepath.Join(r.dir, relativeDir, gitignoreFileName), repoRelativeDir)
	}
}

// dependencyDirs are the names of directories that package managers and tools fill.
var dependencyDirs = map[string]bool{
	"node_modules":     true,
	"bower_components": true,
	"__pycache__":      true,
	"venv":             true,
	"virtualenv":       true,
	"site-packages":    true,
}

// isIgnored reports whether changes to a file or directory should be ignored. Its path is relative to r.dir.
func (r *ignoreRules) isIgnored(relativePath string, isDir bool) bool {
	base := filepath.Base(relativePath)
	if isDir {
		if dependencyDirs[base] || strings.HasPrefix(base, ".") { // dot directories belong to tools: .git, .venv, .next
			return true
		}
		// pyvenv.cfg marks a Python virtual environment, whatever its name.
		if _, err := os.Stat(filepath.Join(r.dir, relativePath, "pyvenv.cfg")); err == nil {
			return true
		}
	} else if editorTempFilePattern.MatchString(base) {
		return true
	} else if base == ".env" || strings.HasPrefix(base, ".env.") {
		return false // usually in .gitignore, but edited by the user
	}
	return r.gitMatcher.MatchPath(filepath.ToSlash(filepath.Join(r.repoPrefix, relativePath)), isDir)
}

// editorTempFilePattern matches the temporary and backup files of editors and file managers. Vim creates a
// file named 4913 to test whether a directory is writable.
var editorTempFilePattern = lazyregexp.MustCompile(
	`^(?:\.#.*|#.*#|.*~|.*\.sw[a-z]|4913|.*___jb_(?:tmp|old)___|\.goutputstream-.*|\.DS_Store|Thumbs\.db|desktop\.ini|` +
		`\.fuse_hidden.*|\.nfs.*|.*\.(?:tmp|temp|bak|orig|part|crdownload))$`,
)

// generatedFilePattern matches logs, databases and compiler output. Programs write these, so a change never
// calls for restarting the watched application.
var generatedFilePattern = lazyregexp.MustCompile(`(?i)(?:\.log(?:[.-].*)?|-(?:journal|wal|shm)|` +
	`\.(?:pid|sock|py[co]|class|o|db|db3|sqlite|sqlite3|s3db|rdb|aof|ldb|mdb))$`)

// sourceFilePattern matches source code and templates, which applications rarely write.
var sourceFilePattern = lazyregexp.MustCompile(`(?i)(?:^(?:makefile|dockerfile|gemfile|procfile|rakefile|\.env.*)|` +
	`\.(?:pyi?|[cm]?[jt]sx?|vue|svelte|astro|rb|erb|haml|slim|rake|ru|php|phtml|twig|go|rs|java|kts?|scala|clj|exs?|` +
	`[hl]?eex|cs|fs|vb|cshtml|razor|html?|s?css|sass|less|styl|jinja2?|j2|ejs|hbs|pug|mustache|tmpl|gohtml|graphql|gql|` +
	`proto|sh|lua|p[lm]|dart|swift|c|cc|cpp|h|hpp))$`)
