package files

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// types are those that neither Go nor a small machine knows, and that nobody can guess from what is in the file.
var types = map[string]string{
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
	// wellKnown is the one folder with a dot that is made to be served (RFC 8615).
	wellKnown = ".well-known"
	// notFound is the page of a site for what is not there.
	notFound = "404.html"
	maxPage  = 1 << 20
)

// Handler serves the files of a folder. The folder may be removed and made again meanwhile, as builds do.
func Handler(folder string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "files can only be read", http.StatusMethodNotAllowed)
			return
		}
		root, err := os.OpenRoot(folder)
		if err != nil {
			http.Error(w, "the folder of this site is not there", http.StatusNotFound)
			return
		}
		defer func() { _ = root.Close() }() // it was only read
		site := site{folder: folder, root: root}
		w.Header().Set("Cache-Control", "no-cache") // browsers ask whether a file has changed
		name := strings.TrimPrefix(path.Clean("/"+r.URL.Path), "/")
		if _, err := fs.Stat(site, cmp.Or(name, ".")); errors.Is(err, fs.ErrNotExist) && site.missing(w) {
			return
		}
		if kind := types[strings.ToLower(path.Ext(name))]; kind != "" && mime.TypeByExtension(path.Ext(name)) == "" {
			w.Header().Set("Content-Type", kind)
		}
		http.FileServerFS(site).ServeHTTP(w, r)
	})
}

// site is what of a folder is served.
type site struct {
	folder string
	root   *os.Root
}

// Open gives a file or a folder that may be served. All others are not there.
func (s site) Open(name string) (fs.File, error) {
	file, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) && path.Ext(name) == "" && name != "." {
		file, err = s.open(name + ".html")
	}
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		err = fs.ErrNotExist // a link that leads out, for instance
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return file, nil
}

func (s site) open(name string) (fs.File, error) {
	if !fs.ValidPath(name) || hidden(name) {
		return nil, fs.ErrNotExist
	}
	info, err := s.root.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() { // to open a pipe would wait for its writer
		return nil, fs.ErrNotExist
	}
	if s.leadsToHidden(name) {
		return nil, fs.ErrNotExist
	}
	file, err := s.root.Open(name)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return listing{file}, nil
	}
	return file, nil
}

// hidden says whether a name or a folder before it begins with a dot.
func hidden(name string) bool {
	if rest, ok := strings.CutPrefix(name, wellKnown); ok && (rest == "" || rest[0] == '/') {
		name = strings.TrimPrefix(rest, "/")
	}
	return name != "." &&
		slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return strings.HasPrefix(part, ".") })
}

// leadsToHidden says whether links lead from a name to a hidden one.
func (s site) leadsToHidden(name string) bool {
	top, err := filepath.EvalSymlinks(s.folder)
	if err != nil {
		return true
	}
	real, err := filepath.EvalSymlinks(filepath.Join(top, filepath.FromSlash(name)))
	if err != nil {
		return true
	}
	below, err := filepath.Rel(top, real)
	return err != nil || hidden(filepath.ToSlash(below))
}

// missing answers with the site's own page for what is not there, if it has one.
func (s site) missing(w http.ResponseWriter) bool {
	file, err := s.open(notFound)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // it was only read
	page, err := io.ReadAll(io.LimitReader(file, maxPage))
	if err != nil {
		return false
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(http.StatusNotFound)
	_, _ = w.Write(page) // the caller may have gone
	return true
}

// listing is a folder whose hidden names are not told.
type listing struct{ *os.File }

// ReadDir lists the names that are served.
func (l listing) ReadDir(n int) ([]fs.DirEntry, error) {
	all, err := l.File.ReadDir(n)
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") }), err
}

// Readdir is ReadDir for older callers, which would see all names.
func (l listing) Readdir(n int) ([]fs.FileInfo, error) {
	all, err := l.File.Readdir(n)
	return slices.DeleteFunc(all, func(e fs.FileInfo) bool { return strings.HasPrefix(e.Name(), ".") }), err
}
