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

// gzipped returns content compressed with gzip.
func gzipped(content string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(content)) // writing to a buffer cannot fail
	_ = w.Close()
	return packed.String()
}

// wantEncoding downloads a text/plain file without decoding it, and checks its content and Content-Encoding.
func (d DataClient) wantEncoding(id, content, encoding string) {
	d.t.Helper()
	const accept = "Accept-Encoding: gzip" // otherwise Go's client decodes the body
	for _, got := range []DataResponse{
		d.want("GET files/"+id, "", 200, content, accept),
		d.want("HEAD files/"+id, "", 200, "", accept),
		d.want("GET files/"+id, "", 206, content[1:3], accept, "Range: bytes=1-2"),
	} {
		if got.header.Get("Content-Encoding") != encoding || got.header.Get("Content-Type") != "text/plain" {
			d.t.Errorf("%s: got %v, want text/plain with the encoding %q", id, got.header, encoding)
		}
	}
}

func testFilesKeepContentEncoding(data DataClient) {
	const plain = "Content-Type: text/plain"
	for _, size := range []int{100, 600_000} {
		content := randomContent(size)
		packed := gzipped(content)
		data.want("PUT files/packed", packed, 200, "packed", plain, "Content-Encoding: gzip")
		data.wantEncoding("packed", packed, "gzip")
		data.want("GET files/packed", "", 416, "none of them", "Range: bytes=9999999-")
		if _, err := exec.LookPath("curl"); err == nil {
			url := data.c.URL(data.edge) + "/data/files/packed"
			out, err := exec.CommandContext(data.t.Context(), "curl", "-fsS", "--compressed", url).Output()
			if err != nil || string(out) != content {
				data.t.Errorf("curl --compressed got %d bytes of %d: %v", len(out), size, err)
			}
		}
	}
	data.want("PUT files/packed", "bytes", 200, "packed", plain, "Content-Encoding: gzip", "Content-Encoding: br")
	data.wantEncoding("packed", "bytes", "gzip, br")
	data.want("PUT files/packed", "bytes", 200, "packed", plain, "Content-Encoding: identity")
	data.wantEncoding("packed", "bytes", "")
	data.want("PUT files/packed", "bytes", 400, "Content-Encoding is a list", `Content-Encoding: "gzip"`)
}

func testCounterOptions(data DataClient) {
	expiry := func() string { return data.want("GET sets?prefix=window", "", 200, anyBody).body }
	data.want("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1", "Idempotency-Key: a")
	created := expiry()
	data.want("POST sets/window/incrby?by=2&ttl=900000&ttlMode=create", "", 200, "3")
	if got := expiry(); got != created || strings.Contains(got, ":-1") {
		data.t.Errorf("the counter was created as %s, and is now %s", created, got)
	}
	data.want("POST sets/window/incr?ttl=600000", "", 422, anyBody, "Idempotency-Key: a")
	data.want("POST sets/window/incr?ttl=1&ttlMode=reset", "", 200, "4")
	data.waitForExpiry("sets/window")
	data.want("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1")
	data.wantList("GET sets?prefix=window", "window=later")

	data.want("POST sets/window/incr?ttlMode=create", "", 400, "needs a counter and a ttl")
	data.want("POST sets/window?ttl=1000&ttlMode=create", "1", 400, "needs a counter and a ttl")
	data.want("POST sets/window/incr?ttl=1000&ttlMode=nx", "", 400, "ttlMode is reset")

	if got := data.want("POST sets/window/incr?by=5", "", 200, "2"); !strings.Contains(got.header.Get("Warning"), "Use incrby") {
		data.t.Errorf("incr ignores by without a warning: %v", got.header)
	}
	if got := data.want("POST sets/window/incrby?by=5", "", 200, "7"); got.header.Get("Warning") != "" {
		data.t.Errorf("incrby warns: %v", got.header)
	}
}

// waitForFullStoreProblem waits until `slimfaas ls` reports a full store, or no longer does.
func (data DataClient) waitForFullStoreProblem(want bool) {
	data.t.Helper()
	dir := NewCLI(data.t, data.c).dir
	data.c.Eventually(30*time.Second, fmt.Sprintf("ls reports a full store: %t", want), func() error {
		ls := exec.CommandContext(data.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Dir = dir
		out, err := ls.CombinedOutput()
		if err != nil || strings.Contains(string(out), "The data store is full") != want {
			return fmt.Errorf("%v: %s", err, out) //nolint:errorlint // err may be nil
		}
		return nil
	})
}
