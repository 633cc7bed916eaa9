package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// otherDataBytes is an upper bound on what the other subtests of TestData leave in the store.
const otherDataBytes = 1 << 20

func testLargeFiles(data harness.DataClient) {
	otherEdge := harness.DataClient{T: data.T, Cluster: data.Cluster, Edge: 1}
	data.WaitForUsedBytes(20*time.Second, 0, otherDataBytes)
	for i, size := range []int64{256 << 10, 256<<10 + 1, 512 << 10} {
		for _, length := range []int64{size, -1} {
			b := harness.RandomBody{Key: "large", Size: size, Seed: uint64(i) + uint64(length)}
			data.MustPutFile(b, length, "")
			otherEdge.ExpectFile(b, nil)
		}
	}
	data.Expect("DELETE files/large", "", 204, "")

	conn := data.StartPartialUpload("broken", 3<<19)
	data.WaitForUsedBytes(20*time.Second, 3<<19, storeCapacity)
	data.ExpectList("GET files?prefix=broken", "")
	_ = conn.(*net.TCPConn).CloseWrite()
	data.WaitForUsedBytes(20*time.Second, 0, otherDataBytes)
	data.Expect("GET files/broken", "", 404, harness.AnyBody)
}

func testStoreCapacity(data harness.DataClient) {
	const size = 9 << 20
	firstFile := harness.RandomBody{Key: "first", Size: size, Seed: 1}
	secondFile := harness.RandomBody{Key: "second", Size: size, Seed: 2}
	data.MustPutFile(firstFile, size, "")
	data.Cluster.Eventually(70*time.Second, "a file that cannot fit gets 413", func() error {
		if got := data.UploadStatusBeforeBody("second", size); got != http.StatusRequestEntityTooLarge {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
	data.Expect("POST sets/soon?ttl=50000", "x", 200, harness.AnyBody)
	if got := data.UploadStatusBeforeBody("second", size); got != http.StatusTooManyRequests {
		data.T.Errorf("a file that may fit after an expiry: %d", got)
	}
	for i := 0; ; i++ {
		got := data.DoUntilKnown(fmt.Sprint("POST sets/fills-", i), strings.Repeat("x", 1<<20))
		if got.Status == http.StatusOK && i < storeCapacity>>20 {
			continue
		}
		if got.Status != http.StatusTooManyRequests || got.Header.Get("Retry-After") == "" ||
			!strings.Contains(got.Body, "QUEUE_STORE_BYTES") {
			data.T.Fatalf("storing value %d = %v, want 429 with Retry-After and QUEUE_STORE_BYTES in the body", i, got)
		}
		break
	}
	waitForFullStoreProblem(data, true)
	largeBody := make([]byte, 2<<20)
	if status, respBody, err := data.Cluster.Do(0, http.MethodPost, "/async-function/fibonacci1/x", nil,
		largeBody); status != 202 {
		data.T.Errorf("an async call beside a full store: %d %s %v", status, respBody, err)
	}
	data.ExpectFile(firstFile, func() { data.Expect("DELETE files/first", "", 204, "") })
	data.WaitForUsedBytes(20*time.Second, 0, storeCapacity-size)
	waitForFullStoreProblem(data, false)
	data.MustPutFile(secondFile, -1, "")
}

// waitForFullStoreProblem waits until `slimfaas ls` reports a full store, or no longer does.
func waitForFullStoreProblem(data harness.DataClient, wantFull bool) {
	data.T.Helper()
	dir := harness.NewCLI(data.T, data.Cluster).Dir
	data.Cluster.Eventually(30*time.Second, fmt.Sprintf("ls reports a full store: %t", wantFull), func() error {
		ls := exec.CommandContext(data.T.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Dir = dir
		out, err := ls.CombinedOutput()
		if err != nil || strings.Contains(string(out), "The data store is full") != wantFull {
			return fmt.Errorf("%v: %s", err, out) //nolint:errorlint // err may be nil
		}
		return nil
	})
}
