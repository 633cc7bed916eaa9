package rpc

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestExcerptText(t *testing.T) {
	t.Parallel()
	var long, compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	for i := range 5000 {
		fmt.Fprintln(io.MultiWriter(&long, writer), "at line", i*i)
	}
	if err := writer.Close(); err != nil {
		t.Fatal(err)
	}
	const limit = wire.MaxResponseExcerpt
	for name, c := range map[string]struct{ encoding, body, want string }{
		"long":           {"", long.String(), long.String()[:limit]},
		"cut character":  {"", "caf\xc3", "caf?"},
		"cut gzip":       {"GZIP", compressed.String()[:limit], long.String()[:limit]},
		"invalid gzip":   {"gzip", "x", `(a body with the Content-Encoding "gzip")`},
		"other encoding": {"compress", "x", `(a body with the Content-Encoding "compress")`},
	} {
		headers := []*wire.Header{{Name: "Content-Encoding", Values: []string{c.encoding}}}
		if got := excerptText(&wire.StoredAnswer{Headers: headers, Body: []byte(c.body)}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
