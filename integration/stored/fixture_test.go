package stored

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

// fixtureIndex describes what a fixture, the archived state directory of an earlier release, contains. It is
// stored as NAME.json next to the archive NAME.tar.zst.
type fixtureIndex struct {
	WrittenBy    string                  `json:"By"` // version of the program that wrote the fixture
	Installation string                  // installation ID
	Functions    []any                   // call counters per function, from `queue inspect`
	Calls        map[string]storedCall   // by call ID
	DeadLetters  int                     `json:"Dead"`       // number of dead letters of the function that responds with 400
	Responses    map[string]any          `json:"Answers"`    // the writing release's GET responses, by path
	Data         map[string]string       `json:",omitempty"` // ETag and digest of values and files, by path
	Streams      map[string]storedStream `json:",omitempty"` // by name
	Secrets      map[string]string       // hashes of the secret files, by name
	Certificates map[string]string       // hashes of the files from `scaler certs init --dir`
	CAKeptUntil  time.Time               `json:"Authority"` // after this, the programs may rotate the CAs
}

// storedCall is an async call in a fixture, as its caller submitted it.
type storedCall struct {
	request
	Headers        map[string]string // further request headers
	Key            string            `json:",omitempty"`      // Idempotency-Key
	Text           string            `json:",omitempty"`      // the body, if the call has a key
	Result         string            `json:",omitempty"`      // the function's response body, if it is stored
	AwaitsDelivery bool              `json:"Waits,omitempty"` // queued or running, so the test expects it to be delivered
}

// Paths within a fixture. stateDir is the state directory of a local stack.
const (
	stateDir   = "state"
	backupFile = "queue.backup"
	certsDir   = "certs"
)

// excludedPatterns match the files that are not archived: those of a running stack, and the file with which
// the queue reserves disk space ("ballast").
var excludedPatterns = []string{"logs", "pids", "ballast", "local.lock", "manifest.yaml", "race.*", "*.sock", "bin"}

func isExcluded(name string) bool {
	return slices.ContainsFunc(excludedPatterns, func(pattern string) bool {
		matched, _ := filepath.Match(pattern, name)
		return matched
	})
}

// zstdWindowBytes is large enough to deduplicate the data that the queue nodes have in common.
const zstdWindowBytes = 64 << 20

// packFixture archives dir as a zstd-compressed tar file.
func packFixture(dir, file string) (err error) {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	compressor, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedBestCompression),
		zstd.WithWindowSize(zstdWindowBytes))
	if err != nil {
		return err
	}
	archive := tar.NewWriter(compressor)
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		if isExcluded(entry.Name()) {
			if entry.IsDir() {
				return filepath.SkipDir
			}
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), Typeflag: tar.TypeDir}
		if !entry.IsDir() {
			header.Typeflag, header.Size = tar.TypeReg, info.Size()
		}
		if err := archive.WriteHeader(header); err != nil || entry.IsDir() {
			return err
		}
		content, err := os.Open(path)
		if err != nil {
			return err
		}
		defer content.Close()
		_, err = io.Copy(archive, content)
		return err
	})
	return errors.Join(err, archive.Close(), compressor.Close())
}

// unpackFixture extracts an archive into the empty directory dir. The queue's files are mostly zeros, so they
// are restored as sparse files.
func unpackFixture(file, dir string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	decompressor, err := zstd.NewReader(in, zstd.WithDecoderMaxWindow(zstdWindowBytes))
	if err != nil {
		return err
	}
	defer decompressor.Close()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	archive := tar.NewReader(decompressor)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("unpacking %s: %w", file, err)
		}
		if header.Typeflag == tar.TypeDir {
			err = root.Mkdir(header.Name, fs.FileMode(header.Mode))
		} else {
			err = writeSparseFile(root, header, archive)
		}
		if err != nil {
			return fmt.Errorf("unpacking %s: %w", file, err)
		}
	}
}

func writeSparseFile(root *os.Root, header *tar.Header, content io.Reader) (err error) {
	out, err := root.OpenFile(header.Name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(header.Mode))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	chunk, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for offset := int64(0); offset < header.Size; {
		n, err := io.ReadFull(content, chunk[:min(int64(len(chunk)), header.Size-offset)])
		if err != nil {
			return err
		}
		if !bytes.Equal(chunk[:n], zeros[:n]) {
			if _, err := out.WriteAt(chunk[:n], offset); err != nil {
				return err
			}
		}
		offset += int64(n)
	}
	return out.Truncate(header.Size)
}

// newFixtureDir returns an empty temporary directory for a stack. Its path is shorter than that of t.TempDir,
// because a Unix socket path is limited to 107 bytes.
func newFixtureDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "stored-") //nolint:usetesting // t.TempDir is too long
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// hashFiles returns the hashes of the files under dir, by relative path. It skips the tls.* files, which the
// programs renew.
func hashFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	hashes := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(entry.Name(), "tls.") {
			return err
		}
		content, err := os.ReadFile(path)
		hashes[strings.TrimPrefix(path, dir+"/")] = fmt.Sprintf("%x", sha256.Sum256(content))[:16]
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return hashes
}

// readIndex reads the JSON index of a fixture.
func readIndex(t *testing.T, path string) (index fixtureIndex) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &index)
	}
	if err != nil {
		t.Fatalf("reading %s: %v", path, err)
	}
	return index
}
