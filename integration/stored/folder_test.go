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

// held says what is in a folder. It lies beside the packed folder, with the same name.
type held struct {
	By           string            // the program that wrote it
	Installation string            // the id of it
	Functions    []any             // how many calls each has in each state, as `queue inspect` counts them
	Calls        map[string]call   // by id
	Dead         int               // letters of the function refuses
	Answers      map[string]any    // what the release itself answered, by path
	Data         map[string]string `json:",omitempty"` // ETag and digest of values and files, by path
	Secrets      map[string]string // hashes of files
	Certificates map[string]string // the same of what `scaler certs init --dir` makes for containers
	Authority    time.Time         // until when programs keep the authorities in both
}

// call is what its caller knows.
type call struct {
	request
	Headers map[string]string // the caller's own beside those in request
	Key     string            `json:",omitempty"` // Idempotency-Key
	Text    string            `json:",omitempty"` // the body, if the call has a key
	Result  string            `json:",omitempty"` // the function's answer, if it is kept
	Waits   bool              `json:",omitempty"` // it is delivered as soon as its function is open
}

// Parts of a folder. The first is the state directory of a local stack.
const (
	stateDir   = "state"
	backupFile = "queue.backup"
	certsDir   = "certs"
)

// left out of a packed folder: what only a running stack has, and space that is set aside.
var left = []string{"logs", "pids", "ballast", "local.lock", "manifest.yaml", "race.*", "*.sock", "bin"}

func isLeft(name string) bool {
	return slices.ContainsFunc(left, func(pattern string) bool { is, _ := filepath.Match(pattern, name); return is })
}

// window lets the packer see what the nodes have in common.
const window = 64 << 20

// pack a folder into a file.
func pack(folder, file string) (err error) {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	packed, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(window))
	if err != nil {
		return err
	}
	files := tar.NewWriter(packed)
	err = filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == folder {
			return err
		}
		if isLeft(entry.Name()) {
			if entry.IsDir() {
				return filepath.SkipDir
			}
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		name, err := filepath.Rel(folder, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), Typeflag: tar.TypeDir}
		if !entry.IsDir() {
			header.Typeflag, header.Size = tar.TypeReg, info.Size()
		}
		if err := files.WriteHeader(header); err != nil || entry.IsDir() {
			return err
		}
		content, err := os.Open(path)
		if err != nil {
			return err
		}
		defer content.Close()
		_, err = io.Copy(files, content)
		return err
	})
	return errors.Join(err, files.Close(), packed.Close())
}

// unpack a file into an empty folder. Files of the queue are mostly zeros, and become files with holes as they were.
func unpack(file, folder string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	unpacked, err := zstd.NewReader(in, zstd.WithDecoderMaxWindow(window))
	if err != nil {
		return err
	}
	defer unpacked.Close()
	to, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer to.Close()
	files := tar.NewReader(unpacked)
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("unpacking %s: %w", file, err)
		}
		if header.Typeflag == tar.TypeDir {
			err = to.Mkdir(header.Name, fs.FileMode(header.Mode))
		} else {
			err = write(to, header, files)
		}
		if err != nil {
			return fmt.Errorf("unpacking %s: %w", file, err)
		}
	}
}

func write(to *os.Root, header *tar.Header, content io.Reader) (err error) {
	out, err := to.OpenFile(header.Name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(header.Mode))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	part, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for at := int64(0); at < header.Size; {
		n, err := io.ReadFull(content, part[:min(int64(len(part)), header.Size-at)])
		if err != nil {
			return err
		}
		if !bytes.Equal(part[:n], zeros[:n]) {
			if _, err := out.WriteAt(part[:n], at); err != nil {
				return err
			}
		}
		at += int64(n)
	}
	return out.Truncate(header.Size)
}

// folder is an empty one for a stack. Its path is short, for a unix socket's has at most 107 bytes.
func folder(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "stored-") //nolint:usetesting // see above
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// hashes of the files below a folder. Certificates are left out, because programs renew them.
func hashes(t *testing.T, folder string) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(entry.Name(), "tls.") {
			return err
		}
		content, err := os.ReadFile(path)
		found[strings.TrimPrefix(path, folder+"/")] = fmt.Sprintf("%x", sha256.Sum256(content))[:16]
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// read the list that lies beside a packed folder.
func read(t *testing.T, list string) (h held) {
	t.Helper()
	raw, err := os.ReadFile(list)
	if err == nil {
		err = json.Unmarshal(raw, &h)
	}
	if err != nil {
		t.Fatalf("reading %s: %v", list, err)
	}
	return h
}
