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
	inCompany(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 1, Functions: "  {}"})
	t.Run("replaced versions", func(t *testing.T) { testReplacedVersionsAreFreed(store{t, c.With(t), 0}) })
	t.Run("ranges", func(t *testing.T) { testFileRanges(store{t, c.With(t), 0}) })
	t.Run("curl", func(t *testing.T) { testCurlUploadsAndResumes(store{t, c.With(t), 0}) })
	t.Run("encodings", func(t *testing.T) { testFilesKeepContentEncoding(store{t, c.With(t), 0}) })
	t.Run("counters", func(t *testing.T) { testCounterOptions(store{t, c.With(t), 0}) })
	t.Run("invalid ids", func(t *testing.T) { testErrorsNameTheRuleForIDs(store{t, c.With(t), 0}) })
}

func randomContent(size int) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return string(content)
}

// Neither HEAD nor a range keeps an old version for the 10 s in which the leader expects a download.
func testReplacedVersionsAreFreed(s store) {
	const size, versions = 300_000, 160
	content := randomContent(size)
	var writers sync.WaitGroup
	for range 16 {
		writers.Go(func() {
			for range versions / 16 {
				s.want("PUT files/frame", content, 200, "frame")
				s.want("HEAD files/frame", "", 200, "")
				s.want("GET files/frame", "", 206, content[:1], "Range: bytes=0-0")
			}
		})
	}
	writers.Wait()
	s.uses(8*time.Second, size, 10*size)
}

func testFileRanges(s store) {
	const part = 256 << 10
	for _, size := range []int{1000, part, 3*part + 7} {
		content := randomContent(size)
		etag := s.want("PUT files/a.bin?id=other", content, 200, "a.bin", "Content-Type: image/png").header.Get("ETag")
		head := s.want("HEAD files/a.bin", "", 200, "", "Range: bytes=0-0").header
		if head.Get("Content-Length") != strconv.Itoa(size) || head.Get("ETag") != etag ||
			head.Get("Accept-Ranges") != "bytes" || head.Get("Content-Type") != "image/png" {
			s.t.Errorf("HEAD of %d bytes: %v", size, head)
		}
		for _, r := range [][2]int{
			{0, 0}, {0, size - 1}, {1, size - 1}, {size - 1, size + 5}, {10, part - 1}, {999, part}, {size / 2, size - 2},
		} {
			last := min(r[1], size-1)
			got := s.want("GET files/a.bin", "", 206, content[r[0]:last+1],
				fmt.Sprintf("Range: bytes=%d-%d", r[0], r[1]), "If-Range: "+etag)
			if want := fmt.Sprintf("bytes %d-%d/%d", r[0], last, size); got.header.Get("Content-Range") != want {
				s.t.Errorf("got %v, want %s", got.header, want)
			}
		}
		s.want("GET files/a.bin", "", 200, content, "Range: bytes=5-", `If-Range: "1"`)
		s.want("GET files/a.bin", "", 416, fmt.Sprint("has ", size, " bytes"), fmt.Sprintf("Range: bytes=%d-", size))
		s.want("GET files/a.bin", "", 304, "", "Range: bytes=5-", "If-None-Match: "+etag)
		s.want("HEAD files/a.bin", "", 304, "", "If-None-Match: "+etag)
		s.want("PUT files/a.bin", "x", 412, anything, "If-None-Match: *")
	}
	s.want("HEAD files/other", "", 404, "")
	s.want("PUT files/empty", "", 200, "empty")
	s.want("GET files/empty", "", 200, "", "Range: bytes=0-")
}

func testCurlUploadsAndResumes(s store) {
	if _, err := exec.LookPath("curl"); err != nil {
		s.t.Skip("curl is not installed")
	}
	curl := func(args ...string) {
		s.t.Helper()
		if out, err := exec.CommandContext(s.t.Context(), "curl", append(args, "-fsS")...).CombinedOutput(); err != nil {
			s.t.Fatalf("curl %q: %v: %s", args, err, out)
		}
	}
	content, path := randomContent(3_000_000), filepath.Join(s.t.TempDir(), "report.pdf")
	must(s.t, os.WriteFile(path, []byte(content), 0o600))
	curl("-T", path, s.c.URL(0)+"/data/files/")
	must(s.t, os.Truncate(path, 1_000_000))
	curl("-C", "-", "-o", path, s.c.URL(0)+"/data/files/report.pdf")
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		s.t.Errorf("the resumed download has %d bytes, %v", len(got), err)
	}
}

func testErrorsNameTheRuleForIDs(s store) {
	const rule = "An id has 1 to 200 letters, digits, dots, underscores and hyphens."
	for _, request := range []string{"POST sets/user:1", "GET sets/user:1", "PUT files/user:1", "PUT files/%20"} {
		if got := s.want(request, "", 400, `"Invalid id."`); got.header.Get("SlimFaas-Detail") != rule {
			s.t.Errorf("%s: %v", request, got.header)
		}
	}
	s.want("POST sets/user/1", "", 404, rule)
	s.want("GET sets/user/1", "", 405, rule)
}
