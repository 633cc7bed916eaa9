package integration

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

func gzipped(content string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(content)) // a buffer takes everything
	_ = w.Close()
	return packed.String()
}

// wantEncoding downloads a file of the type text/plain without decoding it.
func (s store) wantEncoding(id, content, encoding string) {
	s.t.Helper()
	const accept = "Accept-Encoding: gzip" // or Go's client decodes the body
	for _, got := range []said{
		s.want("GET files/"+id, "", 200, content, accept),
		s.want("HEAD files/"+id, "", 200, "", accept),
		s.want("GET files/"+id, "", 206, content[1:3], accept, "Range: bytes=1-2"),
	} {
		if got.header.Get("Content-Encoding") != encoding || got.header.Get("Content-Type") != "text/plain" {
			s.t.Errorf("%s: got %v, want text/plain with the encoding %q", id, got.header, encoding)
		}
	}
}

func testFilesKeepContentEncoding(s store) {
	const plain = "Content-Type: text/plain"
	for _, size := range []int{100, 600_000} {
		content := randomContent(size)
		packed := gzipped(content)
		s.want("PUT files/packed", packed, 200, "packed", plain, "Content-Encoding: gzip")
		s.wantEncoding("packed", packed, "gzip")
		s.want("GET files/packed", "", 416, "none of them", "Range: bytes=9999999-")
		if _, err := exec.LookPath("curl"); err == nil {
			url := s.c.URL(s.edge) + "/data/files/packed"
			out, err := exec.CommandContext(s.t.Context(), "curl", "-fsS", "--compressed", url).Output()
			if err != nil || string(out) != content {
				s.t.Errorf("curl --compressed got %d bytes of %d: %v", len(out), size, err)
			}
		}
	}
	s.want("PUT files/packed", "bytes", 200, "packed", plain, "Content-Encoding: gzip", "Content-Encoding: br")
	s.wantEncoding("packed", "bytes", "gzip, br")
	s.want("PUT files/packed", "bytes", 200, "packed", plain, "Content-Encoding: identity")
	s.wantEncoding("packed", "bytes", "")
	s.want("PUT files/packed", "bytes", 400, "Content-Encoding is a list", `Content-Encoding: "gzip"`)
}

func testCounterOptions(s store) {
	expiry := func() string { return s.want("GET sets?prefix=window", "", 200, anything).body }
	s.want("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1", "Idempotency-Key: a")
	created := expiry()
	s.want("POST sets/window/incrby?by=2&ttl=900000&ttlMode=create", "", 200, "3")
	if got := expiry(); got != created || strings.Contains(got, ":-1") {
		s.t.Errorf("the counter was created as %s, and is now %s", created, got)
	}
	s.want("POST sets/window/incr?ttl=600000", "", 422, anything, "Idempotency-Key: a")
	s.want("POST sets/window/incr?ttl=1&ttlMode=reset", "", 200, "4")
	s.gone("sets/window")
	s.want("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1")
	s.wantList("GET sets?prefix=window", "window=later")

	s.want("POST sets/window/incr?ttlMode=create", "", 400, "needs a counter and a ttl")
	s.want("POST sets/window?ttl=1000&ttlMode=create", "1", 400, "needs a counter and a ttl")
	s.want("POST sets/window/incr?ttl=1000&ttlMode=nx", "", 400, "ttlMode is reset")

	if got := s.want("POST sets/window/incr?by=5", "", 200, "2"); !strings.Contains(got.header.Get("Warning"), "Use incrby") {
		s.t.Errorf("incr ignores by without a warning: %v", got.header)
	}
	if got := s.want("POST sets/window/incrby?by=5", "", 200, "7"); got.header.Get("Warning") != "" {
		s.t.Errorf("incrby warns: %v", got.header)
	}
}

// waitForFullStoreProblem waits until `slimfaas ls` reports a full store, or no longer does.
func (s store) waitForFullStoreProblem(want bool) {
	s.t.Helper()
	dir := somebodyAt(s.t, s.c).dir
	s.c.Eventually(30*time.Second, fmt.Sprintf("ls reports a full store: %t", want), func() error {
		ls := exec.CommandContext(s.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Dir = dir
		out, err := ls.CombinedOutput()
		if err != nil || strings.Contains(string(out), "The data store is full") != want {
			return fmt.Errorf("%v: %s", err, out) //nolint:errorlint // err may be nil
		}
		return nil
	})
}
