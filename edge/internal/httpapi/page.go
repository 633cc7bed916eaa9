package httpapi

import (
	"html"
	"net/http"
	"strings"
)

// WantsHTMLPage reports whether a GET asks for HTML, and is not known to come from a script.
func WantsHTMLPage(r *http.Request) bool {
	if r.Method != http.MethodGet || r.Header.Get("Upgrade") != "" {
		return false
	}
	if mode := r.Header.Get("Sec-Fetch-Mode"); mode != "" && mode != "navigate" {
		return false // a page is loading a script or an image
	}
	return acceptsHTML(r.Header)
}

// acceptsHTML reports whether the Accept header names text/html.
func acceptsHTML(header http.Header) bool {
	for _, line := range header["Accept"] {
		for mediaType := range strings.SplitSeq(line, ",") {
			mediaType, _, _ = strings.Cut(mediaType, ";")
			if strings.EqualFold(strings.TrimSpace(mediaType), "text/html") {
				return true
			}
		}
	}
	return false
}

// SetPageHeaders sets the response headers for the edge's own HTML pages, which must not be cached, load
// resources or run scripts.
func SetPageHeaders(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
}

// HTMLPageStart returns the start of an HTML page, up to the body tag. extraHead is inserted unescaped into the
// head element.
func HTMLPageStart(title, extraHead string) string {
	return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">` + extraHead + `
<title>` + html.EscapeString(title) + `</title>
<style>body{font:1.1rem/1.5 system-ui,sans-serif;margin:10vh auto 0;max-width:60rem;padding:0 1rem;color:#333}
table{border-collapse:collapse}td,th{padding:.2rem .8rem .2rem 0;text-align:left;vertical-align:top}
@media (prefers-color-scheme:dark){body{background:#181818;color:#ddd}a{color:#8bf}}</style></head>
<body>`
}
