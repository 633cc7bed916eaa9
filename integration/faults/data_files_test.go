package faults

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestFileTransfers(t *testing.T) {
	harness.LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 1, Functions: "  {}"})
	t.Run("replaced versions", func(t *testing.T) {
		testReplacedVersionsAreFreed(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	t.Run("ranges", func(t *testing.T) { harness.CheckFileRanges(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0}) })
	t.Run("curl", func(t *testing.T) { testCurlUploadsAndResumes(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0}) })
	t.Run("encodings", func(t *testing.T) {
		testFilesKeepContentEncoding(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	t.Run("counters", func(t *testing.T) { testCounterOptions(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0}) })
	t.Run("invalid ids", func(t *testing.T) {
		testInvalidIDErrorsStateTheRule(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
}

// The queue leader keeps the old version of a replaced file for 10 s if it expects a download of it to
// continue. Neither HEAD nor a range request may cause a version to be kept.
func testReplacedVersionsAreFreed(data harness.DataClient) {
	const size, versions = 300_000, 160
	content := harness.RandomContent(size)
	var writers sync.WaitGroup
	for range 16 {
		writers.Go(func() {
			for range versions / 16 {
				data.Expect("PUT files/frame", content, 200, "frame")
				data.Expect("HEAD files/frame", "", 200, "")
				data.Expect("GET files/frame", "", 206, content[:1], "Range: bytes=0-0")
			}
		})
	}
	writers.Wait()
	data.WaitForUsedBytes(8*time.Second, size, 10*size)
}

func testCurlUploadsAndResumes(data harness.DataClient) {
	if _, err := exec.LookPath("curl"); err != nil {
		data.T.Skip("curl is not installed")
	}
	curl := func(args ...string) {
		data.T.Helper()
		if out, err := exec.CommandContext(data.T.Context(), "curl", append(args, "-fsS")...).CombinedOutput(); err != nil {
			data.T.Fatalf("curl %q: %v: %s", args, err, out)
		}
	}
	content, path := harness.RandomContent(3_000_000), filepath.Join(data.T.TempDir(), "report.pdf")
	harness.Must(data.T, os.WriteFile(path, []byte(content), 0o600))
	curl("-T", path, data.Cluster.URL(0)+"/data/files/")
	harness.Must(data.T, os.Truncate(path, 1_000_000))
	curl("-C", "-", "-o", path, data.Cluster.URL(0)+"/data/files/report.pdf")
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		data.T.Errorf("the resumed download has %d bytes, %v", len(got), err)
	}
}

func testInvalidIDErrorsStateTheRule(data harness.DataClient) {
	const rule = "An ID must consist of 1 to 200 letters, digits, dots, underscores and hyphens."
	for _, request := range []string{"POST sets/user:1", "GET sets/user:1", "PUT files/user:1", "PUT files/%20"} {
		if got := data.Expect(request, "", 400, `"Invalid id."`); got.Header.Get("SlimFaas-Detail") != rule {
			data.T.Errorf("%s: SlimFaas-Detail = %q, want %q", request, got.Header.Get("SlimFaas-Detail"), rule)
		}
	}
	data.Expect("POST sets/user/1", "", 404, rule)
	data.Expect("GET sets/user/1", "", 405, rule)
}

func testFilesKeepContentEncoding(data harness.DataClient) {
	const textPlainHeader = "Content-Type: text/plain"
	for _, size := range []int{100, 600_000} {
		content := harness.RandomContent(size)
		compressed := harness.Gzipped(content)
		data.Expect("PUT files/packed", compressed, 200, "packed", textPlainHeader, "Content-Encoding: gzip")
		data.ExpectEncoding("packed", compressed, "gzip")
		data.Expect("GET files/packed", "", 416, "outside the file", "Range: bytes=9999999-")
		if _, err := exec.LookPath("curl"); err == nil {
			url := data.Cluster.URL(data.Edge) + "/data/files/packed"
			out, err := exec.CommandContext(data.T.Context(), "curl", "-fsS", "--compressed", url).Output()
			if err != nil || string(out) != content {
				data.T.Errorf("curl --compressed got %d bytes of %d: %v", len(out), size, err)
			}
		}
	}
	data.Expect("PUT files/packed", "bytes", 200, "packed", textPlainHeader, "Content-Encoding: gzip",
		"Content-Encoding: br")
	data.ExpectEncoding("packed", "bytes", "gzip, br")
	data.Expect("PUT files/packed", "bytes", 200, "packed", textPlainHeader, "Content-Encoding: identity")
	data.ExpectEncoding("packed", "bytes", "")
	data.Expect("PUT files/packed", "bytes", 400, "Content-Encoding must be a list", `Content-Encoding: "gzip"`)
}

func testCounterOptions(data harness.DataClient) {
	listWithExpiry := func() string { return data.Expect("GET sets?prefix=window", "", 200, harness.AnyBody).Body }
	data.Expect("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1", "Idempotency-Key: a")
	listAtCreation := listWithExpiry()
	data.Expect("POST sets/window/incrby?by=2&ttl=900000&ttlMode=create", "", 200, "3")
	if got := listWithExpiry(); got != listAtCreation || strings.Contains(got, ":-1") {
		data.T.Errorf("the counter was created as %s, and is now %s", listAtCreation, got)
	}
	data.Expect("POST sets/window/incr?ttl=600000", "", 422, harness.AnyBody, "Idempotency-Key: a")
	data.Expect("POST sets/window/incr?ttl=1&ttlMode=reset", "", 200, "4")
	data.WaitForExpiry("sets/window")
	data.Expect("POST sets/window/incr?ttl=600000&ttlMode=create", "", 200, "1")
	data.ExpectList("GET sets?prefix=window", "window=later")

	data.Expect("POST sets/window/incr?ttlMode=create", "", 400, "needs a counter and a ttl")
	data.Expect("POST sets/window?ttl=1000&ttlMode=create", "1", 400, "needs a counter and a ttl")
	data.Expect("POST sets/window/incr?ttl=1000&ttlMode=nx", "", 400, "ttlMode parameter must be reset")

	if got := data.Expect("POST sets/window/incr?by=5", "", 200, "2"); !strings.Contains(got.Header.Get("Warning"),
		"Use incrby") {
		data.T.Errorf("incr ignores by without a warning: %v", got.Header)
	}
	if got := data.Expect("POST sets/window/incrby?by=5", "", 200, "7"); got.Header.Get("Warning") != "" {
		data.T.Errorf("incrby warns: %v", got.Header)
	}
}
