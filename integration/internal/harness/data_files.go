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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// PutFile uploads a file to the /data/files API under the id file.Key. A contentLength of -1 selects chunked
// encoding.
func (d DataClient) PutFile(file RandomBody, contentLength int64, extraQuery string) DataResponse {
	url := d.Cluster.URL(d.Edge) + "/data/files?id=" + file.Key + extraQuery
	request, err := http.NewRequestWithContext(d.T.Context(), http.MethodPost, url, file.Reader())
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	request.ContentLength = contentLength
	resp, err := cluster.Client.Do(request)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // callers check the status
	return DataResponse{resp.StatusCode, resp.Header, string(text)}
}

// MustPutFile is like PutFile but fails the test unless the upload succeeds. After an unknown outcome it reads the
// file to check, because a second copy may not fit into the store.
func (d DataClient) MustPutFile(file RandomBody, contentLength int64, extraQuery string) {
	d.T.Helper()
	got := d.PutFile(file, contentLength, extraQuery)
	for attempt := 1; d.shouldRetry("storing "+file.Key, got, attempt); attempt++ {
		if d.getFileDigest(file.Key, nil).Body == file.Digest() {
			return
		}
		got = d.PutFile(file, contentLength, extraQuery)
	}
	if got.Status != http.StatusOK || got.Body != file.Key {
		d.T.Errorf("storing %s: %v", file.Key, got)
	}
}

// getFileDigest downloads a file and calls afterFirstByte, if not nil, once the download has begun. The body
// of the result is the file's digest, in the format of RandomBody.Digest.
func (d DataClient) getFileDigest(id string, afterFirstByte func()) DataResponse {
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
	firstByteCount, _ := io.CopyN(sum, resp.Body, 1) // an error shows up in the next copy
	if afterFirstByte != nil {
		afterFirstByte()
	}
	remainingByteCount, err := io.Copy(sum, resp.Body)
	if err != nil {
		return DataResponse{Body: err.Error()}
	}
	return DataResponse{
		resp.StatusCode, resp.Header, fmt.Sprintf("%x %d", sum.Sum(nil), firstByteCount+remainingByteCount),
	}
}

// ExpectFile downloads the file with the id file.Key and checks its content. It calls afterFirstByte, if not
// nil, during the download.
func (d DataClient) ExpectFile(file RandomBody, afterFirstByte func()) {
	d.T.Helper()
	if got := d.getFileDigest(file.Key, afterFirstByte); got.Status != http.StatusOK || got.Body != file.Digest() {
		d.T.Errorf("reading %s of %d bytes through edge %d: %v", file.Key, file.Size, d.Edge, got)
	}
}

// WaitForUsedBytes waits until the data store's usage is within the given bounds on every queue node. Each
// node holds a full copy of the store.
func (d DataClient) WaitForUsedBytes(timeout time.Duration, minBytes, maxBytes float64) {
	d.T.Helper()
	d.Cluster.Eventually(timeout, fmt.Sprintf("data takes %.0f to %.0f bytes", minBytes, maxBytes), func() error {
		for _, node := range d.Cluster.Queues() {
			if used := QueueNodeMetric(d.T, d.Cluster, node, "slimfaas_data_used_bytes"); used < minBytes || used > maxBytes {
				return fmt.Errorf("%s: %.0f", node, used)
			}
		}
		return nil
	})
}

// StartPartialUpload announces a 2 MiB file, sends only bytesToSend bytes of it, and leaves the connection
// open.
func (d DataClient) StartPartialUpload(id string, bytesToSend int) net.Conn {
	d.T.Helper()
	conn, err := (&net.Dialer{}).DialContext(d.T.Context(), "tcp", strings.TrimPrefix(d.Cluster.URL(d.Edge), "http://"))
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	// Write errors are ignored, because a server that rejects the file may close the connection first.
	fmt.Fprintf(conn, "POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, 2<<20)
	_, _ = conn.Write(make([]byte, bytesToSend))
	return conn
}

// UploadStatusBeforeBody sends only the header of an upload, and returns the status of the response that arrives
// before the body.
func (d DataClient) UploadStatusBeforeBody(id string, size int) int {
	return SendRawRequest(d.T, strings.TrimPrefix(d.Cluster.URL(d.Edge), "http://"),
		fmt.Sprintf("POST /data/files?id=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", id, size))
}

// Gzipped returns content compressed with gzip.
func Gzipped(content string) string {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write([]byte(content)) // writing to a buffer cannot fail
	_ = w.Close()
	return compressed.String()
}

// ExpectEncoding downloads a text/plain file without decoding it, and checks its content and Content-Encoding.
func (d DataClient) ExpectEncoding(id, wantContent, wantEncoding string) {
	d.T.Helper()
	const acceptGzip = "Accept-Encoding: gzip" // otherwise Go's client decodes the body
	for _, got := range []DataResponse{
		d.Expect("GET files/"+id, "", 200, wantContent, acceptGzip),
		d.Expect("HEAD files/"+id, "", 200, "", acceptGzip),
		d.Expect("GET files/"+id, "", 206, wantContent[1:3], acceptGzip, "Range: bytes=1-2"),
	} {
		if got.Header.Get("Content-Encoding") != wantEncoding || got.Header.Get("Content-Type") != "text/plain" {
			d.T.Errorf("%s: got %v, want text/plain with the encoding %q", id, got.Header, wantEncoding)
		}
	}
}

// RandomContent returns size pseudo-random bytes, the same on every call.
func RandomContent(size int) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return string(content)
}

// CheckFileRanges checks HEAD, range and conditional requests. The store splits files into parts of 256 KiB,
// so it uses files that are smaller than, equal to and larger than one part.
func CheckFileRanges(data DataClient) {
	const partSize = 256 << 10
	for _, size := range []int{1000, partSize, 3*partSize + 7} {
		content := RandomContent(size)
		etag := data.Expect("PUT files/a.bin?id=other", content, 200, "a.bin", "Content-Type: image/png").Header.Get("ETag")
		respHeader := data.Expect("HEAD files/a.bin", "", 200, "", "Range: bytes=0-0").Header
		if respHeader.Get("Content-Length") != strconv.Itoa(size) || respHeader.Get("ETag") != etag ||
			respHeader.Get("Accept-Ranges") != "bytes" || respHeader.Get("Content-Type") != "image/png" {
			data.T.Errorf("HEAD of %d bytes: %v", size, respHeader)
		}
		for _, byteRange := range [][2]int{
			{0, 0}, {0, size - 1}, {1, size - 1}, {size - 1, size + 5}, {10, partSize - 1}, {999, partSize},
			{size / 2, size - 2},
		} {
			lastByte := min(byteRange[1], size-1)
			got := data.Expect("GET files/a.bin", "", 206, content[byteRange[0]:lastByte+1],
				fmt.Sprintf("Range: bytes=%d-%d", byteRange[0], byteRange[1]), "If-Range: "+etag)
			if want := fmt.Sprintf("bytes %d-%d/%d", byteRange[0], lastByte, size); got.Header.Get("Content-Range") != want {
				data.T.Errorf("got %v, want %s", got.Header, want)
			}
		}
		data.Expect("GET files/a.bin", "", 200, content, "Range: bytes=5-", `If-Range: "1"`)
		data.Expect("GET files/a.bin", "", 416, fmt.Sprint("is ", size, " bytes"), fmt.Sprintf("Range: bytes=%d-", size))
		data.Expect("GET files/a.bin", "", 304, "", "Range: bytes=5-", "If-None-Match: "+etag)
		data.Expect("HEAD files/a.bin", "", 304, "", "If-None-Match: "+etag)
		data.Expect("PUT files/a.bin", "x", 412, AnyBody, "If-None-Match: *")
	}
	data.Expect("HEAD files/other", "", 404, "")
	data.Expect("PUT files/empty", "", 200, "empty")
	data.Expect("GET files/empty", "", 200, "", "Range: bytes=0-")
}
