package faults

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// peakMemoryMiB returns the peak resident memory of a process. If reset is set, it first resets the peak to
// the current value.
func peakMemoryMiB(t *testing.T, pid int, reset bool) float64 {
	t.Helper()
	if reset {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
			t.Fatal(err)
		}
	}
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		if value, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, err := strconv.ParseFloat(strings.Fields(value)[0], 64)
			if err != nil {
				t.Fatal(err)
			}
			return kib / 1024
		}
	}
	t.Fatal("no VmHWM")
	return 0
}

// describeBody reads a body, and returns its size, its digest and the read error as text.
func describeBody(body io.Reader) string {
	digest := sha256.New()
	size, err := io.Copy(digest, body)
	return fmt.Sprintf("%d bytes with SHA-256 %x and error %v", size, digest.Sum(nil), err)
}

// Very large sync bodies are uploaded and downloaded, with and without Content-Length. Every byte must arrive, and a
// body of 1 GiB may cost the edge at most 50 MiB. TestLargeBodies covers async bodies.
func TestChaosE5HugeBodiesAreStreamed(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	size := int64(chaos.ChooseSize(24, 1024)) << 20
	wantBody := describeBody(harness.NewPatternReader(size))
	sink := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/up":
			w.Header().Set("Received", describeBody(r.Body))
		case "/down":
			if r.URL.Query().Has("length") {
				w.Header().Set("Content-Length", fmt.Sprint(size))
			}
			_, _ = io.Copy(w, harness.NewPatternReader(size))
		}
	}))
	t.Cleanup(sink.Close)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{fmt.Sprintf("EDGE_MAX_BODY_BYTES=%d", size)},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name:     "big",
			DebugURL: sink.URL,
			Annotations: map[string]string{
				"Configuration": `{"DefaultSync":{"HttpTimeout":600}}`,
			},
		}),
	})
	client := &http.Client{Timeout: 10 * time.Minute, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	c.Eventually(20*time.Second, "a function that responds", func() error {
		status, body, err := c.Get(0, "/function/big/")
		return harness.CheckStatus(status, 200, body, err)
	})
	pid := c.PID("edge-0")
	for _, tc := range []struct {
		name, path                 string
		isUpload, hasContentLength bool
	}{
		{"upload with Content-Length", "/up", true, true}, {"chunked upload", "/up", true, false},
		{"download with Content-Length", "/down?length", false, true}, {"chunked download", "/down", false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			peakMiBBefore := peakMemoryMiB(t, pid, true)
			start := time.Now()
			method, requestBody := http.MethodGet, harness.NewPatternReader(0)
			if tc.isUpload {
				method, requestBody = http.MethodPost, harness.NewPatternReader(size)
			}
			request, err := http.NewRequestWithContext(t.Context(), method, c.URL(0)+"/function/big"+tc.path, requestBody)
			if err != nil {
				t.Fatal(err)
			}
			if tc.isUpload && tc.hasContentLength {
				request.ContentLength = size
			} else if !tc.isUpload {
				request.Body = nil
			}
			resp, err := client.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			received := describeBody(resp.Body)
			if tc.isUpload {
				received = resp.Header.Get("Received")
			}
			if resp.StatusCode != http.StatusOK || received != wantBody {
				t.Fatalf("status %d, received %s, want %s", resp.StatusCode, received, wantBody)
			}
			peakMiBAfter := peakMemoryMiB(t, pid, false)
			t.Logf("figure E5 %s: %d MiB in %v, peak RSS of the edge %.0f MiB, before %.0f",
				tc.name, size>>20, time.Since(start).Round(time.Millisecond), peakMiBAfter, peakMiBBefore)
			if chaos.IsFullSize && peakMiBAfter > peakMiBBefore+50 {
				t.Errorf("the edge took %.0f MiB more", peakMiBAfter-peakMiBBefore)
			}
		})
	}
}
