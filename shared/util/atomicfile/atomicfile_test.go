package atomicfile_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

func TestWriteReplacesAtomicallyWithPrivateFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := os.WriteFile(path, []byte("the old content"), 0o644); err != nil {
		t.Fatal(err)
	}
	reader, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if err := atomicfile.Write(path, []byte("new")); err != nil {
		t.Fatal(err)
	}
	if old, err := io.ReadAll(reader); string(old) != "the old content" {
		t.Errorf("the earlier reader gets %q, %v", old, err)
	}
	if now, err := os.ReadFile(path); string(now) != "new" {
		t.Errorf("a later reader gets %q, %v", now, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the directory has %v, %v", files, err)
	}
}

func TestAFailedWriteLeavesTheOldContent(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	if err := atomicfile.Write(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(path+".new", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.Write(path, []byte("new")); err == nil {
		t.Error("Write succeeded although its temporary path is a directory")
	}
	if now, err := os.ReadFile(path); string(now) != "old" {
		t.Errorf("the file has %q, %v", now, err)
	}
}
