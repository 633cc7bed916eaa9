package apps

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestContainerRegistry pushes an image and pulls it after the registry has scaled to zero. It uses skopeo,
// which speaks the same protocol as docker.
func TestContainerRegistry(t *testing.T) {
	requirePrograms(t, "docker-registry", "skopeo")
	requireLocalhostSubdomains(t)
	dir := copyExample(t, "registry")
	layerDigest := writeOCIImage(t, filepath.Join(dir, "pushed"))
	app := startExample(t, dir, map[string]int{"registry": 3})
	imageRef := "docker://reg.localhost:" + app.port + "/team/hello:1"
	runCommand(t, dir, "skopeo", "copy", "--insecure-policy", "--dest-tls-verify=false", "oci:pushed", imageRef)
	app.waitUntilAsleep("registry")
	runCommand(t, dir, "skopeo", "copy", "--insecure-policy", "--src-tls-verify=false", imageRef, "oci:pulled")
	if !fileExists(filepath.Join(dir, "pulled", "blobs", "sha256", layerDigest)) {
		t.Errorf("the image that was pulled lacks its layer %s", layerDigest)
	}
	app.waitUntilAsleep("registry")
	tags := runCommand(t, dir, "skopeo", "list-tags", "--tls-verify=false",
		"docker://reg.localhost:"+app.port+"/team/hello")
	expectContains(t, "the list of tags", tags, `"1"`)
}

// writeOCIImage writes an OCI image with one layer of 20 MB and returns that layer's digest.
func writeOCIImage(t *testing.T, dir string) (layerDigest string) {
	t.Helper()
	blobs := filepath.Join(dir, "blobs", "sha256")
	if err := os.MkdirAll(blobs, 0o700); err != nil {
		t.Fatal(err)
	}
	writeBlob := func(mediaTypeSuffix string, content []byte) map[string]any {
		sum := fmt.Sprintf("%x", sha256.Sum256(content))
		writeFile(t, blobs, sum, content)
		return map[string]any{
			"mediaType": "application/vnd.oci.image." + mediaTypeSuffix, "digest": "sha256:" + sum, "size": len(content),
		}
	}
	encode := func(v any) []byte {
		out, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	random := make([]byte, 20<<20)
	if _, err := rand.Read(random); err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	tarWriter := tar.NewWriter(&archive)
	if err := tarWriter.WriteHeader(&tar.Header{Name: "file", Mode: 0o644, Size: int64(len(random))}); err != nil {
		t.Fatal(err)
	}
	if _, err := tarWriter.Write(random); err != nil {
		t.Fatal(err)
	}
	if err := tarWriter.Close(); err != nil {
		t.Fatal(err)
	}
	var compressed bytes.Buffer // skopeo would compress an uncompressed layer, changing its digest
	gzipWriter := gzip.NewWriter(&compressed)
	if _, err := gzipWriter.Write(archive.Bytes()); err != nil {
		t.Fatal(err)
	}
	if err := gzipWriter.Close(); err != nil {
		t.Fatal(err)
	}
	config := writeBlob("config.v1+json", encode(map[string]any{
		"architecture": "amd64", "os": "linux",
		"rootfs": map[string]any{
			"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(archive.Bytes()))},
		},
	}))
	manifest := writeBlob("manifest.v1+json", encode(map[string]any{
		"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
		"config": config, "layers": []any{writeBlob("layer.v1.tar+gzip", compressed.Bytes())},
	}))
	writeFile(t, dir, "index.json", encode(map[string]any{"schemaVersion": 2, "manifests": []any{manifest}}))
	writeFile(t, dir, "oci-layout", []byte(`{"imageLayoutVersion": "1.0.0"}`))
	return fmt.Sprintf("%x", sha256.Sum256(compressed.Bytes()))
}
