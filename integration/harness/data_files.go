package integration

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// putFile uploads b as a file whose id is b's key. A length of -1 sends it chunked.
func (d DataClient) putFile(b RandomBody, length int64, query string) DataResponse {
	url := d.c.URL(d.edge) + "/data/files?id=" + b.key + query
	request, err := http.NewRequestWithContext(d.t.Context(), http.MethodPost, url, b.reader())
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	request.ContentLength = length
	resp, err := cluster.Client.Do(request)
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // callers check the status
	return DataResponse{resp.StatusCode, resp.Header, string(text)}
}

// mustPutFile is like putFile but fails the test unless the upload succeeds.
func (d DataClient) mustPutFile(b RandomBody, length int64, query string) {
	d.t.Helper()
	if got := d.putFile(b, length, query); got.status != http.StatusOK || got.body != b.key {
		d.t.Errorf("storing %s: %v", b.key, got)
	}
}

// getFileDigest downloads a file and calls midway, if not nil, after the first byte. The body of the result
// is the file's digest, in the format of RandomBody's.
func (d DataClient) getFileDigest(id string, midway func()) DataResponse {
	request, err := http.NewRequestWithContext(d.t.Context(), http.MethodGet, d.c.URL(d.edge)+"/data/files/"+id, nil)
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	resp, err := cluster.Client.Do(request)
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	defer resp.Body.Close()
	sum := sha256.New()
	first, _ := io.CopyN(sum, resp.Body, 1) // an error shows up in the next copy
	if midway != nil {
		midway()
	}
	rest, err := io.Copy(sum, resp.Body)
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	return DataResponse{resp.StatusCode, resp.Header, fmt.Sprintf("%x %d", sum.Sum(nil), first+rest)}
}

// wantFile checks that the file with b's key has b's content. It calls midway, if not nil, during the
// download.
func (d DataClient) wantFile(b RandomBody, midway func()) {
	d.t.Helper()
	if got := d.getFileDigest(b.key, midway); got.status != http.StatusOK || got.body != b.digest() {
		d.t.Errorf("reading %s of %d bytes through edge %d: %v", b.key, b.size, d.edge, got)
	}
}

// waitForUsedBytes waits until the data store's usage is within the given bounds on every queue node.
func (d DataClient) waitForUsedBytes(timeout time.Duration, minBytes, maxBytes float64) {
	d.t.Helper()
	d.c.Eventually(timeout, fmt.Sprintf("data takes %.0f to %.0f bytes", minBytes, maxBytes), func() error {
		for _, node := range d.c.Queues() {
			if used := nodeMetric(d.t, d.c, node, "slimfaas_data_used_bytes"); used < minBytes || used > maxBytes {
				return fmt.Errorf("%s: %.0f", node, used)
			}
		}
		return nil
	})
}

// startUpload sends the first sent bytes of a 2 MiB file and leaves the connection open.
func (d DataClient) startUpload(id string, sent int) net.Conn {
	d.t.Helper()
	conn, err := (&net.Dialer{}).DialContext(d.t.Context(), "tcp", strings.TrimPrefix(d.c.URL(d.edge), "http://"))
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	// An edge that refuses the file may close the connection first.
	fmt.Fprintf(conn, "POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, 2<<20)
	_, _ = conn.Write(make([]byte, sent))
	return conn
}

// otherDataBytes is an upper bound on what the other subtests of TestData leave in the store.
const otherDataBytes = 1 << 20

func testLargeFiles(data DataClient) {
	other := DataClient{data.t, data.c, 1}
	data.waitForUsedBytes(20*time.Second, 0, otherDataBytes)
	for i, size := range []int64{256 << 10, 256<<10 + 1, 512 << 10} {
		for _, length := range []int64{size, -1} {
			b := RandomBody{"large", size, uint64(i) + uint64(length)}
			data.mustPutFile(b, length, "")
			other.wantFile(b, nil)
		}
	}
	data.want("DELETE files/large", "", 204, "")

	conn := data.startUpload("broken", 3<<19)
	data.waitForUsedBytes(20*time.Second, 3<<19, storeCapacity)
	data.wantList("GET files?prefix=broken", "")
	_ = conn.(*net.TCPConn).CloseWrite()
	data.waitForUsedBytes(20*time.Second, 0, otherDataBytes)
	data.want("GET files/broken", "", 404, anyBody)
}

func testStoreCapacity(data DataClient) {
	const size = 9 << 20
	first, second := RandomBody{"first", size, 1}, RandomBody{"second", size, 2}
	data.mustPutFile(first, size, "")
	data.c.Eventually(70*time.Second, "a file that cannot fit gets 413", func() error {
		// Delete the counter from the docs/data.md example. It expires soon, which would turn the 413 into a
		// 429.
		data.want("DELETE sets/visits", "", 204, "")
		if got := data.earlyUploadStatus("second", size); got != http.StatusRequestEntityTooLarge {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
	data.want("POST sets/soon?ttl=50000", "x", 200, anyBody)
	if got := data.earlyUploadStatus("second", size); got != http.StatusTooManyRequests {
		data.t.Errorf("a file that may fit after an expiry: %d", got)
	}
	for i := 0; ; i++ {
		got := data.do(fmt.Sprint("POST sets/fills-", i), strings.Repeat("x", 1<<20))
		if got.status == http.StatusOK && i < storeCapacity>>20 {
			continue
		}
		if got.status != http.StatusTooManyRequests || got.header.Get("Retry-After") == "" ||
			!strings.Contains(got.body, "QUEUE_STORE_BYTES") {
			data.t.Fatalf("value %d: %v", i, got)
		}
		break
	}
	data.waitForFullStoreProblem(true)
	large := make([]byte, 2<<20)
	if status, respBody, err := data.c.Do(0, http.MethodPost, "/async-function/fibonacci1/x", nil, large); status != 202 {
		data.t.Errorf("an async call beside a full store: %d %s %v", status, respBody, err)
	}
	data.wantFile(first, func() { data.want("DELETE files/first", "", 204, "") })
	data.waitForUsedBytes(20*time.Second, 0, storeCapacity-size)
	data.waitForFullStoreProblem(false)
	data.mustPutFile(second, -1, "")
}

// earlyUploadStatus sends only the header of an upload, and returns the status of the response that arrives
// before the body.
func (d DataClient) earlyUploadStatus(id string, size int) int {
	return rawStatus(d.t, strings.TrimPrefix(d.c.URL(d.edge), "http://"),
		fmt.Sprintf("POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, size))
}
