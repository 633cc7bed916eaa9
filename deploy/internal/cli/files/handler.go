package files

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// fallbackContentTypes covers extensions that neither Go nor a minimal system knows, and whose type cannot be
// sniffed.
var fallbackContentTypes = map[string]string{
	".webmanifest": "application/manifest+json",
	".map":         "application/json",
	".md":          "text/markdown; charset=utf-8",
	".csv":         "text/csv; charset=utf-8",
	".txt":         "text/plain; charset=utf-8",
	".woff":        "font/woff",
	".woff2":       "font/woff2",
	".ttf":         "font/ttf",
	".ico":         "image/x-icon",
	".mp4":         "video/mp4",
	".ics":         "text/calendar; charset=utf-8",
}

const (
	// wellKnownDir is the only dot directory that is served (RFC 8615).
	wellKnownDir = ".well-known"
	// notFoundPage is the file that a site provides for 404 responses.
	notFoundPage = "404.html"
	indexPage    = "index.html"
)

// Handler serves the files in dir. The directory is opened for each request, so a build may delete and
// recreate it.
func Handler(dir string) http.Handler { return newHandler(dir, false) }

// newHandler is Handler. If isSPA is true, the index page stands in for missing pages.
func newHandler(dir string, isSPA bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed: files are read-only", http.StatusMethodNotAllowed)
			return
		}
		root, err := os.OpenRoot(dir)
		if err != nil {
			http.Error(w, "the site's directory does not exist", http.StatusNotFound)
			return
		}
		defer func() { _ = root.Close() }()
		fsys := siteFS{dir: dir, root: root}
		w.Header().Set("Cache-Control", "no-cache") // make browsers revalidate their cached copy, so that edits show at once
		name := strings.TrimPrefix(path.Clean("/"+r.URL.Path), "/")
		if isSPA && fsys.isClientRoute(name, r) && fsys.servePage(w, indexPage, http.StatusOK) {
			return
		}
		info, err := fs.Stat(fsys, cmp.Or(name, "."))
		if err == nil && name != "" && redirectTrailingSlash(w, r, path.Base(name), info.IsDir()) {
			return
		}
		if errors.Is(err, fs.ErrNotExist) && fsys.servePage(w, notFoundPage, http.StatusNotFound) {
			return
		}
		if contentType := fallbackContentTypes[strings.ToLower(path.Ext(name))]; contentType != "" &&
			mime.TypeByExtension(path.Ext(name)) == "" {
			w.Header().Set("Content-Type", contentType)
		}
		http.FileServerFS(fsys).ServeHTTP(w, r)
	})
}

// redirectTrailingSlash redirects a request for a directory without a final slash, or for a file with one, and reports
// whether it did. http.FileServerFS would do so without escaping the name. The location is relative, because a proxy
// may have removed a prefix.
func redirectTrailingSlash(w http.ResponseWriter, r *http.Request, name string, isDir bool) bool {
	written := r.URL.EscapedPath()
	if isDir == strings.HasSuffix(written, "/") || strings.Contains(strings.ToLower(written), "%2f") {
		return false
	}
	location := url.URL{
		Path:     "../" + name,
		RawQuery: r.URL.RawQuery,
	}
	if isDir {
		location.Path = name + "/"
	}
	w.Header().Set("Location", location.String())
	w.WriteHeader(http.StatusMovedPermanently)
	return true
}

// siteFS is an fs.FS with only those files of a directory that may be served.
type siteFS struct {
	dir  string
	root *os.Root
}

// Open opens a file or directory, and tries name.html for a name without an extension. Anything that must not
// be served is reported as missing.
func (s siteFS) Open(name string) (fs.File, error) {
	file, err := s.openExact(name)
	if errors.Is(err, fs.ErrNotExist) && path.Ext(name) == "" && name != "." {
		file, err = s.openExact(name + ".html")
	}
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		err = fs.ErrNotExist // for example, a symbolic link whose target is outside the directory
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return file, nil
}

// openExact is like Open, but does not try name.html.
func (s siteFS) openExact(name string) (fs.File, error) {
	if !fs.ValidPath(name) || isHidden(name) {
		return nil, fs.ErrNotExist
	}
	info, err := s.root.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() { // opening a named pipe would block
		return nil, fs.ErrNotExist
	}
	if s.resolvesToHidden(name) {
		return nil, fs.ErrNotExist
	}
	file, err := s.root.Open(name)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return filteredDir{file}, nil
	}
	return file, nil
}

// isHidden reports whether any element of a path starts with a dot, except a leading .well-known.
func isHidden(name string) bool {
	if rest, ok := strings.CutPrefix(name, wellKnownDir); ok && (rest == "" || rest[0] == '/') {
		name = strings.TrimPrefix(rest, "/")
	}
	return name != "." &&
		slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return strings.HasPrefix(part, ".") })
}

// resolvesToHidden reports whether name resolves to a hidden path through symbolic links. To be safe, it also
// returns true if name cannot be resolved.
func (s siteFS) resolvesToHidden(name string) bool {
	resolvedRoot, err := filepath.EvalSymlinks(s.dir)
	if err != nil {
		return true
	}
	resolvedPath, err := filepath.EvalSymlinks(filepath.Join(resolvedRoot, filepath.FromSlash(name)))
	if err != nil {
		return true
	}
	relative, err := filepath.Rel(resolvedRoot, resolvedPath)
	return err != nil || isHidden(filepath.ToSlash(relative))
}

// isClientRoute reports whether r asks for a page that the site has no file for. A name with an extension is a page
// only if a browser navigates to it, as to /users/jane.doe.
func (s siteFS) isClientRoute(name string, r *http.Request) bool {
	isPage := path.Ext(name) == "" || strings.Contains(r.Header.Get("Accept"), "text/html")
	if !isPage || isHidden(name) || strings.HasPrefix(name, wellKnownDir) {
		return false
	}
	info, err := fs.Stat(s, cmp.Or(name, "."))
	if err == nil && info.IsDir() {
		_, err = fs.Stat(s, path.Join(name, indexPage))
	}
	return errors.Is(err, fs.ErrNotExist)
}

// servePage responds with one of the site's pages, and reports whether it did. It writes nothing if the
// site has no such page.
func (s siteFS) servePage(w http.ResponseWriter, name string, status int) bool {
	file, err := s.openExact(name)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()
	if info, err := file.Stat(); err != nil || info.IsDir() {
		return false
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.Copy(w, file) // the client may have disconnected
	return true
}

// filteredDir is a directory whose listings omit hidden entries.
type filteredDir struct{ *os.File }

// ReadDir lists the names that are served.
func (d filteredDir) ReadDir(n int) ([]fs.DirEntry, error) {
	all, err := d.File.ReadDir(n)
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") }), err
}

// Readdir is like ReadDir. Without this override, the embedded method would list hidden entries.
func (d filteredDir) Readdir(n int) ([]fs.FileInfo, error) {
	all, err := d.File.Readdir(n)
	return slices.DeleteFunc(all, func(e fs.FileInfo) bool { return strings.HasPrefix(e.Name(), ".") }), err
}
