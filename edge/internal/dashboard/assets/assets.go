// Package assets embeds and serves the dashboard's static files. They contain no information about the
// installation, so they are served without authorization.
//
// The dashboard has no build step, and a budget of 70 KB compressed and 50 ms per browser task. Its plots are therefore
// our own: each is an SVG path of up to 60 columns, with the ARIA role of a slider for keyboards and screen readers.
// The price is that they have no zoom. uPlot is much larger, takes longer to load and draw, and would leave
// accessibility and themes to us.
package assets

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"sync"
	"time"
)

//go:embed page
var pageFS embed.FS

// contentSecurityPolicy lets the dashboard load resources from, and connect to, only the edge that served it.
// It also forbids evaluating strings as scripts (Trusted Types), and showing the dashboard in a frame.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; " +
	"img-src 'self'; worker-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

type staticFile struct {
	body []byte
	etag string
}

var filesByName = sync.OnceValue(loadFiles)

// loadFiles reads the page's files. It empties the comment lines of scripts, which are a tenth of the page's size.
func loadFiles() map[string]staticFile {
	commentLine := regexp.MustCompile(`(?m)^ *// .*$`)
	byName := map[string]staticFile{}
	err := fs.WalkDir(pageFS, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		body, err := pageFS.ReadFile(name)
		if path.Ext(name) == ".js" {
			body = commentLine.ReplaceAll(body, nil)
		}
		sum := sha256.Sum256(body)
		byName[path.Base(name)] = staticFile{body: body, etag: `"` + hex.EncodeToString(sum[:8]) + `"`}
		return err
	})
	if err != nil {
		panic(err) // embedded files are always readable
	}
	return byName
}

// Serve responds with the named file, and returns false if there is no such file. The dashboard's page is
// index.html.
func Serve(w http.ResponseWriter, r *http.Request, name string) bool {
	f, ok := filesByName()[name]
	if !ok {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-cache") // revalidate, because an upgrade changes the files
	h.Set("Etag", f.etag)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.body))
	return true
}
