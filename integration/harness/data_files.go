package harness

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// PutFile uploads b as a file whose id is b's key. A length of -1 sends it chunked.
func (d DataClient) PutFile(b RandomBody, length int64, query string) DataResponse {
	url := d.Cluster.URL(d.Edge) + "/data/files?id=" + b.Key + query
	request, err := http.NewRequestWithContext(d.T.Context(), http.MethodPost, url, b.Reader())
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	request.ContentLength = length
	resp, err := cluster.Client.Do(request)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // callers check the status
	return DataResponse{resp.StatusCode, resp.Header, string(text)}
}

// MustPutFile is like PutFile but fails the test unless the upload succeeds.
func (d DataClient) MustPutFile(b RandomBody, length int64, query string) {
	d.T.Helper()
	if got := d.PutFile(b, length, query); got.Status != http.StatusOK || got.Body != b.Key {
		d.T.Errorf("storing %s: %v", b.Key, got)
	}
}

// getFileDigest downloads a file and calls midway, if not nil, after the first byte. The body of the result
// is the file's digest, in the format of RandomBody's.
func (d DataClient) getFileDigest(id string, midway func()) DataResponse {
	request, err := http.NewRequestWithContext(d.T.Context(), http.MethodGet, d.Cluster.URL(d.Edge)+"/data/files/"+id, nil)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	resp, err := cluster.Client.Do(request)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	defer resp.Body.Close()
	sum := sha256.New()
	first, _ := io.CopyN(sum, resp.Body, 1) // an error shows up in the next copy
	if midway != nil {
		midway()
	}
	rest, err := io.Copy(sum, resp.Body)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	return DataResponse{resp.StatusCode, resp.Header, fmt.Sprintf("%x %d", sum.Sum(nil), first+rest)}
}

// WantFile checks that the file with b's key has b's content. It calls midway, if not nil, during the
// download.
func (d DataClient) WantFile(b RandomBody, midway func()) {
	d.T.Helper()
	if got := d.getFileDigest(b.Key, midway); got.Status != http.StatusOK || got.Body != b.Digest() {
		d.T.Errorf("reading %s of %d bytes through edge %d: %v", b.Key, b.Size, d.Edge, got)
	}
}

// WaitForUsedBytes waits until the data store's usage is within the given bounds on every queue node.
func (d DataClient) WaitForUsedBytes(timeout time.Duration, minBytes, maxBytes float64) {
	d.T.Helper()
	d.Cluster.Eventually(timeout, fmt.Sprintf("data takes %.0f to %.0f bytes", minBytes, maxBytes), func() error {
		for _, node := range d.Cluster.Queues() {
			if used := NodeMetric(d.T, d.Cluster, node, "slimfaas_data_used_bytes"); used < minBytes || used > maxBytes {
				return fmt.Errorf("%s: %.0f", node, used)
			}
		}
		return nil
	})
}

// StartUpload sends the first sent bytes of a 2 MiB file and leaves the connection open.
func (d DataClient) StartUpload(id string, sent int) net.Conn {
	d.T.Helper()
	conn, err := (&net.Dialer{}).DialContext(d.T.Context(), "tcp", strings.TrimPrefix(d.Cluster.URL(d.Edge), "http://"))
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	// An edge that refuses the file may close the connection first.
	fmt.Fprintf(conn, "POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, 2<<20)
	_, _ = conn.Write(make([]byte, sent))
	return conn
}

// EarlyUploadStatus sends only the header of an upload, and returns the status of the response that arrives
// before the body.
func (d DataClient) EarlyUploadStatus(id string, size int) int {
	return RawStatus(d.T, strings.TrimPrefix(d.Cluster.URL(d.Edge), "http://"),
		fmt.Sprintf("POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, size))
}

// Gzipped returns content compressed with gzip.
func Gzipped(content string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(content)) // writing to a buffer cannot fail
	_ = w.Close()
	return packed.String()
}

// WantEncoding downloads a text/plain file without decoding it, and checks its content and Content-Encoding.
func (d DataClient) WantEncoding(id, content, encoding string) {
	d.T.Helper()
	const accept = "Accept-Encoding: gzip" // otherwise Go's client decodes the body
	for _, got := range []DataResponse{
		d.Want("GET files/"+id, "", 200, content, accept),
		d.Want("HEAD files/"+id, "", 200, "", accept),
		d.Want("GET files/"+id, "", 206, content[1:3], accept, "Range: bytes=1-2"),
	} {
		if got.Header.Get("Content-Encoding") != encoding || got.Header.Get("Content-Type") != "text/plain" {
			d.T.Errorf("%s: got %v, want text/plain with the encoding %q", id, got.Header, encoding)
		}
	}
}

// RandomContent returns size pseudo-random bytes, the same on every call.
func RandomContent(size int) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return string(content)
}

// CheckFileRanges checks HEAD, range and conditional requests for files of one and of several parts.
func CheckFileRanges(data DataClient) {
	const part = 256 << 10
	for _, size := range []int{1000, part, 3*part + 7} {
		content := RandomContent(size)
		etag := data.Want("PUT files/a.bin?id=other", content, 200, "a.bin", "Content-Type: image/png").Header.Get("ETag")
		respHeader := data.Want("HEAD files/a.bin", "", 200, "", "Range: bytes=0-0").Header
		if respHeader.Get("Content-Length") != strconv.Itoa(size) || respHeader.Get("ETag") != etag ||
			respHeader.Get("Accept-Ranges") != "bytes" || respHeader.Get("Content-Type") != "image/png" {
			data.T.Errorf("HEAD of %d bytes: %v", size, respHeader)
		}
		for _, r := range [][2]int{
			{0, 0}, {0, size - 1}, {1, size - 1}, {size - 1, size + 5}, {10, part - 1}, {999, part}, {size / 2, size - 2},
		} {
			last := min(r[1], size-1)
			got := data.Want("GET files/a.bin", "", 206, content[r[0]:last+1],
				fmt.Sprintf("Range: bytes=%d-%d", r[0], r[1]), "If-Range: "+etag)
			if want := fmt.Sprintf("bytes %d-%d/%d", r[0], last, size); got.Header.Get("Content-Range") != want {
				data.T.Errorf("got %v, want %s", got.Header, want)
			}
		}
		data.Want("GET files/a.bin", "", 200, content, "Range: bytes=5-", `If-Range: "1"`)
		data.Want("GET files/a.bin", "", 416, fmt.Sprint("has ", size, " bytes"), fmt.Sprintf("Range: bytes=%d-", size))
		data.Want("GET files/a.bin", "", 304, "", "Range: bytes=5-", "If-None-Match: "+etag)
		data.Want("HEAD files/a.bin", "", 304, "", "If-None-Match: "+etag)
		data.Want("PUT files/a.bin", "x", 412, AnyBody, "If-None-Match: *")
	}
	data.Want("HEAD files/other", "", 404, "")
	data.Want("PUT files/empty", "", 200, "empty")
	data.Want("GET files/empty", "", 200, "", "Range: bytes=0-")
}
