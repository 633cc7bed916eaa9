package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

func TestFileTransfers(t *testing.T) {
	LimitedParallel(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 1, Functions: "  {}"})
	t.Run("replaced versions", func(t *testing.T) { testReplacedVersionsAreFreed(DataClient{t, c.With(t), 0}) })
	t.Run("ranges", func(t *testing.T) { testFileRanges(DataClient{t, c.With(t), 0}) })
	t.Run("curl", func(t *testing.T) { testCurlUploadsAndResumes(DataClient{t, c.With(t), 0}) })
	t.Run("encodings", func(t *testing.T) { testFilesKeepContentEncoding(DataClient{t, c.With(t), 0}) })
	t.Run("counters", func(t *testing.T) { testCounterOptions(DataClient{t, c.With(t), 0}) })
	t.Run("invalid ids", func(t *testing.T) { testInvalidIDErrorsStateTheRule(DataClient{t, c.With(t), 0}) })
}

// randomContent returns size pseudo-random bytes, the same on every call.
func randomContent(size int) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return string(content)
}

// The leader keeps a replaced version for 10 s if it expects a download. Neither HEAD nor a range request may
// trigger that.
func testReplacedVersionsAreFreed(data DataClient) {
	const size, versions = 300_000, 160
	content := randomContent(size)
	var writers sync.WaitGroup
	for range 16 {
		writers.Go(func() {
			for range versions / 16 {
				data.want("PUT files/frame", content, 200, "frame")
				data.want("HEAD files/frame", "", 200, "")
				data.want("GET files/frame", "", 206, content[:1], "Range: bytes=0-0")
			}
		})
	}
	writers.Wait()
	data.waitForUsedBytes(8*time.Second, size, 10*size)
}

// testFileRanges checks HEAD, range and conditional requests for files of one and of several parts.
func testFileRanges(data DataClient) {
	const part = 256 << 10
	for _, size := range []int{1000, part, 3*part + 7} {
		content := randomContent(size)
		etag := data.want("PUT files/a.bin?id=other", content, 200, "a.bin", "Content-Type: image/png").header.Get("ETag")
		respHeader := data.want("HEAD files/a.bin", "", 200, "", "Range: bytes=0-0").header
		if respHeader.Get("Content-Length") != strconv.Itoa(size) || respHeader.Get("ETag") != etag ||
			respHeader.Get("Accept-Ranges") != "bytes" || respHeader.Get("Content-Type") != "image/png" {
			data.t.Errorf("HEAD of %d bytes: %v", size, respHeader)
		}
		for _, r := range [][2]int{
			{0, 0}, {0, size - 1}, {1, size - 1}, {size - 1, size + 5}, {10, part - 1}, {999, part}, {size / 2, size - 2},
		} {
			last := min(r[1], size-1)
			got := data.want("GET files/a.bin", "", 206, content[r[0]:last+1],
				fmt.Sprintf("Range: bytes=%d-%d", r[0], r[1]), "If-Range: "+etag)
			if want := fmt.Sprintf("bytes %d-%d/%d", r[0], last, size); got.header.Get("Content-Range") != want {
				data.t.Errorf("got %v, want %s", got.header, want)
			}
		}
		data.want("GET files/a.bin", "", 200, content, "Range: bytes=5-", `If-Range: "1"`)
		data.want("GET files/a.bin", "", 416, fmt.Sprint("has ", size, " bytes"), fmt.Sprintf("Range: bytes=%d-", size))
		data.want("GET files/a.bin", "", 304, "", "Range: bytes=5-", "If-None-Match: "+etag)
		data.want("HEAD files/a.bin", "", 304, "", "If-None-Match: "+etag)
		data.want("PUT files/a.bin", "x", 412, anyBody, "If-None-Match: *")
	}
	data.want("HEAD files/other", "", 404, "")
	data.want("PUT files/empty", "", 200, "empty")
	data.want("GET files/empty", "", 200, "", "Range: bytes=0-")
}

func testCurlUploadsAndResumes(data DataClient) {
	if _, err := exec.LookPath("curl"); err != nil {
		data.t.Skip("curl is not installed")
	}
	curl := func(args ...string) {
		data.t.Helper()
		if out, err := exec.CommandContext(data.t.Context(), "curl", append(args, "-fsS")...).CombinedOutput(); err != nil {
			data.t.Fatalf("curl %q: %v: %s", args, err, out)
		}
	}
	content, path := randomContent(3_000_000), filepath.Join(data.t.TempDir(), "report.pdf")
	must(data.t, os.WriteFile(path, []byte(content), 0o600))
	curl("-T", path, data.c.URL(0)+"/data/files/")
	must(data.t, os.Truncate(path, 1_000_000))
	curl("-C", "-", "-o", path, data.c.URL(0)+"/data/files/report.pdf")
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		data.t.Errorf("the resumed download has %d bytes, %v", len(got), err)
	}
}

func testInvalidIDErrorsStateTheRule(data DataClient) {
	const rule = "An id has 1 to 200 letters, digits, dots, underscores and hyphens."
	for _, request := range []string{"POST sets/user:1", "GET sets/user:1", "PUT files/user:1", "PUT files/%20"} {
		if got := data.want(request, "", 400, `"Invalid id."`); got.header.Get("SlimFaas-Detail") != rule {
			data.t.Errorf("%s: %v", request, got.header)
		}
	}
	data.want("POST sets/user/1", "", 404, rule)
	data.want("GET sets/user/1", "", 405, rule)
}
