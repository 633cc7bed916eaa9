package apps

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// TestS3Server covers simple and multipart transfers with s3cmd and the MinIO client, and presigned URLs. The
// server verifies each signature, which covers the Host header, path and query.
func TestS3Server(t *testing.T) {
	requirePrograms(t, "s3cmd")
	requireLocalhostSubdomains(t)
	dir := copyExample(t, "s3")
	goInstall(t, "github.com/versity/versitygw/cmd/versitygw@v1.8.0")
	if err := os.Mkdir(filepath.Join(dir, "buckets"), 0o700); err != nil {
		t.Fatal(err)
	}
	small, large := []byte("small"), make([]byte, 12<<20)
	if _, err := rand.Read(large); err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, "small", small)
	writeFile(t, dir, "large", large)
	app := startExample(t, dir, map[string]int{"store": 5})

	t.Run("s3cmd", func(t *testing.T) {
		writeFile(t, dir, ".s3cfg",
			[]byte("[default]\naccess_key = example\nsecret_key = example-secret\nuse_https = False\n"+
				"host_base = s3.localhost:"+app.port+"\nhost_bucket = s3.localhost:"+app.port+"\nmultipart_chunk_size_mb = 5\n"))
		runS3cmd := func(args ...string) string {
			t.Helper()
			return runCommand(t, dir, append([]string{"s3cmd", "--no-progress"}, args...)...)
		}
		runS3cmd("mb", "s3://first")
		runS3cmd("put", "small", "s3://first/a folder/small & söft+1.txt")
		app.waitUntilAsleep("store")
		runS3cmd("put", "large", "s3://first/large") // in three parts
		expectContains(t, "the list", runS3cmd("ls", "--recursive", "s3://first"), "s3://first/a folder/small & söft+1.txt",
			"12582912  s3://first/large")
		app.waitUntilAsleep("store")
		runS3cmd("get", "s3://first/large", "large-back")
		expectFileContent(t, dir, "large-back", large)
		runS3cmd("get", "s3://first/a folder/small & söft+1.txt", "small-back")
		expectFileContent(t, dir, "small-back", small)
		runS3cmd("rb", "--recursive", "s3://first")
	})

	t.Run("MinIO's client", func(t *testing.T) {
		client, err := minio.New("s3.localhost:"+app.port, &minio.Options{
			Creds:        credentials.NewStaticV4("example", "example-secret", ""),
			Transport:    loopbackTransport,
			BucketLookup: minio.BucketLookupPath,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx := t.Context()
		if err := client.MakeBucket(ctx, "second", minio.MakeBucketOptions{}); err != nil {
			t.Fatalf("making a bucket: %v", err)
		}
		app.waitUntilAsleep("store")
		info, err := client.PutObject(ctx, "second", "large", bytes.NewReader(large), int64(len(large)),
			minio.PutObjectOptions{PartSize: 5 << 20})
		if err != nil || info.Size != int64(len(large)) {
			t.Fatalf("storing in parts: %d bytes, %v", info.Size, err)
		}
		rangeOptions := minio.GetObjectOptions{}
		if err := rangeOptions.SetRange(1000, 1999); err != nil {
			t.Fatal(err)
		}
		object, err := client.GetObject(ctx, "second", "large", rangeOptions)
		if err != nil {
			t.Fatalf("fetching a range: %v", err)
		}
		if got, err := io.ReadAll(object); err != nil || !bytes.Equal(got, large[1000:2000]) {
			t.Errorf("a range has %d bytes (%v), want the 1000 that were stored there", len(got), err)
		}

		putURL, err := client.PresignedPutObject(ctx, "second", "by address", time.Minute*5)
		if err != nil {
			t.Fatalf("presigning a URL: %v", err)
		}
		getURL, err := client.PresignedGetObject(ctx, "second", "by address", time.Minute*5, nil)
		if err != nil {
			t.Fatalf("presigning a URL: %v", err)
		}
		app.waitUntilAsleep("store")
		if status, body := sendAnonymous(t, http.MethodPut, putURL.String(), "content"); status != http.StatusOK {
			t.Errorf("PUT to a presigned URL returned %d: %s", status, body)
		}
		if status, body := sendAnonymous(t, http.MethodGet, getURL.String(), ""); status != http.StatusOK ||
			body != "content" {
			t.Errorf("GET from a presigned URL returned %d: %s", status, body)
		}
		if status, _ := sendAnonymous(t, http.MethodGet, strings.Replace(getURL.String(), "by%20address", "other", 1),
			""); status != http.StatusForbidden {
			t.Errorf("GET from a URL signed for another object returned %d, want 403", status)
		}
	})
}

// sendAnonymous sends a request without credentials.
func sendAnonymous(t *testing.T, method, address, body string) (status int, respBody string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	res, err := loopbackTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	out, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(out)
}
