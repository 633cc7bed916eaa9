//go:build bench

package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// distinctRequests is the number of different requests through which wrk and h2load cycle.
const distinctRequests = 4096

// browserHeaders are the header fields that a browser sends with every fetch from a page.
var browserHeaders = []string{
	"User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
	"Accept: application/json, text/plain, */*",
	"Accept-Encoding: gzip, deflate, br, zstd",
	"Accept-Language: en-US,en;q=0.9",
	"Referer: https://shop.example.com/items",
	"Sec-Fetch-Dest: empty",
	"Sec-Fetch-Mode: cors",
	"Sec-Fetch-Site: same-origin",
}

// wrkScript gives each request its own path, query and cookie. It prints "ready" when the load begins, and the
// results at the end.
const wrkScript = `local requests, count, bodyBytes, last = {}, %d, %d, 0
function init()
  if bodyBytes > 0 then
    wrk.method, wrk.body = "POST", string.rep("x", bodyBytes)
  end
  for i = 1, count do
    wrk.headers["Cookie"] = string.format("session=%%08x%%08x; theme=dark", math.random(2^30), math.random(2^30))
    requests[i] = wrk.format(nil, string.format("%%s/items/%%d?page=%%d", wrk.path, i, i %% 10))
  end
  print("ready")
  io.flush()
end
function request()
  last = last %% count + 1
  return requests[last]
end
function done(summary, latency)
  local e = summary.errors
  print(string.format("result %%d %%d %%d %%d %%d %%d", summary.requests, e.connect + e.read + e.write + e.status + e.timeout,
    summary.bytes, summary.duration, latency:percentile(50), latency:percentile(99)))
end
`

// runWrk loads the target with GETs over HTTP/1.1, on 32 connections.
func runWrk(t *testing.T, target *proxyTarget, row trafficRow, duration time.Duration) sample {
	t.Helper()
	return runWrkScript(t, target, row, duration, fmt.Sprintf(wrkScript, distinctRequests, 0))
}

// runWrkPosts returns a function like runWrk that sends POSTs with a body of the given size.
func runWrkPosts(bodyBytes int) func(*testing.T, *proxyTarget, trafficRow, time.Duration) sample {
	const maxTotalBytes = 4 << 20 // wrk keeps all its requests in memory
	source := fmt.Sprintf(wrkScript, min(distinctRequests, maxTotalBytes/bodyBytes), bodyBytes)
	return func(t *testing.T, target *proxyTarget, row trafficRow, duration time.Duration) sample {
		t.Helper()
		return runWrkScript(t, target, row, duration, source)
	}
}

// wrkExpects401 is an addition to wrkScript that fails on any other status.
const wrkExpects401 = `function response(status)
  if status ~= 401 then
    io.stderr:write("status = " .. status .. ", want 401\n")
    os.exit(1)
  end
end
local report = done
function done(summary, latency)
  summary.errors.status = 0
  report(summary, latency)
end
`

// runWrkRejectedPosts is like runWrk for POSTs of 1 KiB to which the function responds with 401.
func runWrkRejectedPosts(t *testing.T, target *proxyTarget, row trafficRow, duration time.Duration) sample {
	t.Helper()
	return runWrkScript(t, target, row, duration, fmt.Sprintf(wrkScript, distinctRequests, 1<<10)+wrkExpects401)
}

func runWrkScript(t *testing.T, target *proxyTarget, row trafficRow, duration time.Duration, source string) sample {
	t.Helper()
	script := writeTempFile(t, "requests.lua", source)
	args := []string{"-t1", "-c32", "-d1h", "-s", script, "-H", "Connection: " + row.connection}
	for _, field := range browserHeaders {
		args = append(args, "-H", field)
	}
	cmd := exec.CommandContext(t.Context(), "wrk", append(args, target.url(row.path))...)
	cmd.Stderr = os.Stderr
	pipe, err := cmd.StdoutPipe()
	harness.Must(t, err)
	harness.Must(t, cmd.Start())
	stdout := bufio.NewReader(pipe)
	_, err = stdout.ReadString('\n')
	harness.Must(t, err)
	// wrk's own duration has whole seconds. After an interrupt, it stops at its next tick.
	const wrkTick = 100 * time.Millisecond
	harness.Sleep(max(duration, wrkTick) - wrkTick/2)
	harness.Must(t, cmd.Process.Signal(os.Interrupt))
	output, err := io.ReadAll(stdout)
	harness.Must(t, err)
	harness.Must(t, cmd.Wait())

	var s sample
	var receivedBytes int64
	var elapsed time.Duration
	_, result, _ := strings.Cut(string(output), "result ")
	_, err = fmt.Sscan(result, &s.successfulCalls, &s.failedCalls, &receivedBytes, &elapsed, &s.p50, &s.p99)
	// wrk counts only statuses from 400 up as errors, so also check that the bodies have arrived.
	if err != nil || s.failedCalls > 0 || receivedBytes < int64(s.successfulCalls)*row.bodySize {
		t.Fatalf("requests to %s failed:\n%s", target.url(row.path), output)
	}
	s.rate = float64(s.successfulCalls) / (elapsed * time.Microsecond).Seconds()
	s.p50 = s.p50 * time.Microsecond
	s.p99 = s.p99 * time.Microsecond
	return s
}

// h2loadSuccess matches the output of a run over HTTP/2 without failures, and captures the rate.
var h2loadSuccess = regexp.MustCompile(
	`(?s)protocol: h2\n.*, ([\d.]+) req/s.* 0 failed, 0 errored, 0 timeout\n.* 0 3xx, 0 4xx, 0 5xx`)

// runH2load loads the target over HTTP/2 with 8 connections of 4 streams. Each request has its own path and query.
func runH2load(t *testing.T, target *proxyTarget, row trafficRow, duration time.Duration) sample {
	t.Helper()
	duration = max(duration, time.Second) // h2load never exits if its time is up before the handshakes have finished
	ctx, cancel := context.WithTimeout(t.Context(), duration+20*time.Second)
	defer cancel()
	var urls strings.Builder
	for i := range distinctRequests {
		fmt.Fprintf(&urls, "%s/items/%d?page=%d\n", target.url(row.path), i, i%10)
	}
	logFile := filepath.Join(t.TempDir(), "requests.tsv")
	args := []string{
		"-c8", "-m4", fmt.Sprintf("-D%dms", duration.Milliseconds()), "-i", writeTempFile(t, "urls", urls.String()),
		"--log-file", logFile, "-H", "Cookie: session=5f9f1c3e5f2b4a7e; theme=dark",
	}
	for _, field := range browserHeaders {
		args = append(args, "-H", field)
	}
	output, err := exec.CommandContext(ctx, "h2load", args...).CombinedOutput()
	match := h2loadSuccess.FindSubmatch(output)
	if err != nil || match == nil {
		t.Fatalf("requests to %s failed (%v):\n%s", target.url(row.path), err, output)
	}
	rate, err := strconv.ParseFloat(string(match[1]), 64)
	harness.Must(t, err)
	log, err := os.ReadFile(logFile)
	harness.Must(t, err)
	var latencies []time.Duration
	for line := range strings.Lines(string(log)) { // start time, status, microseconds
		micros, err := strconv.Atoi(strings.TrimSpace(line[strings.LastIndexByte(line, '\t'):]))
		harness.Must(t, err)
		latencies = append(latencies, time.Duration(micros)*time.Microsecond)
	}
	return sample{
		successfulCalls: len(latencies),
		rate:            rate,
		p50:             testkit.Percentile(latencies, 50),
		p99:             testkit.Percentile(latencies, 99),
	}
}
