package httpserver

import (
	"bufio"
	"net/http"
	"strings"
	"sync"
	"unsafe"
)

// removeImpliedCacheControl removes the "Cache-Control: no-cache" that net/http adds to an HTTP/1 request with
// "Pragma: no-cache", so that a proxy forwards only what the client sent.
//
// net/http offers no way to tell the two apart. But the value that it adds is a constant, while a received one is
// allocated, so they differ in their address. If that ever changes, the field is merely kept.
func removeImpliedCacheControl(h http.Header) {
	if values := h["Cache-Control"]; len(values) == 1 && h["Pragma"] != nil && isImpliedCacheControl(values[0]) {
		delete(h, "Cache-Control")
	}
}

func isImpliedCacheControl(value string) bool {
	//nolint:gosec // the addresses are only compared
	return value == "no-cache" && unsafe.StringData(value) == unsafe.StringData(impliedCacheControl())
}

// impliedCacheControl returns the very string that net/http adds.
var impliedCacheControl = sync.OnceValue(func() string {
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader("GET / HTTP/1.0\r\nPragma: no-cache\r\n\r\n")))
	if err != nil {
		return ""
	}
	return r.Header.Get("Cache-Control")
})
