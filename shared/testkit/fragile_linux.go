package testkit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// FragileDisk is a file system whose disk can be made to fail. Writes during a failure are lost. As on a real
// disk under Linux, only the first fsync reports the loss; later ones succeed although the data was never
// written.
type FragileDisk struct {
	t          testing.TB
	mountPoint string
	// image is the loop device's backing file. While it is immutable, every disk write fails with an I/O
	// error.
	image         *os.File
	originalFlags int // the inode flags of image
}

// NewFragileDisk mounts an empty ext4 file system at mountPoint for the duration of the test.
func NewFragileDisk(t testing.TB, mountPoint string) *FragileDisk {
	t.Helper()
	NeedRoot(t, "mkfs.ext4", "mount", "umount")
	image, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = image.Close() })
	if err := errors.Join(image.Truncate(1<<30), os.MkdirAll(mountPoint, 0o700)); err != nil {
		t.Fatal(err)
	}
	d := &FragileDisk{t: t, mountPoint: mountPoint, image: image}
	d.originalFlags, err = unix.IoctlGetInt(int(image.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil {
		err = d.setImmutable(true)
	}
	if err != nil {
		t.Skipf("the file system of TMPDIR cannot make a file immutable: %v", err)
	}
	t.Cleanup(d.Recover)
	d.Recover()
	// The file system has no journal, because a failed journal write would make it read-only.
	err = d.runCommand("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^has_journal", "-E", "lazy_itable_init=0", image.Name())
	if err != nil {
		t.Fatal(err)
	}
	d.mount()
	t.Cleanup(d.unmount)
	return d
}

// Fail makes disk writes fail until Recover is called. It syncs the file system first, because corrupt file
// system metadata is not what is being tested.
func (d *FragileDisk) Fail() {
	d.t.Helper()
	_ = d.runCommand("sync", "-f", d.mountPoint) // may report an earlier failure
	if err := d.setImmutable(true); err != nil {
		d.t.Fatal(err)
	}
}

// Recover makes disk writes succeed again.
func (d *FragileDisk) Recover() {
	d.t.Helper()
	if err := d.setImmutable(false); err != nil {
		d.t.Fatal(err)
	}
}

// DropCache remounts the file system, which loses data that exists only in the page cache, as a power failure
// does.
func (d *FragileDisk) DropCache() {
	d.t.Helper()
	d.unmount()
	d.mount()
}

func (d *FragileDisk) mount() {
	d.t.Helper()
	if err := d.runCommand("mount", "-o", "loop", d.image.Name(), d.mountPoint); err != nil {
		skipUnlessCI(d.t, "this machine mounts no loop devices: "+err.Error())
	}
}

func (d *FragileDisk) unmount() {
	d.t.Helper()
	if err := d.runCommand("umount", d.mountPoint); err != nil {
		d.t.Error(err)
	}
}

func (d *FragileDisk) setImmutable(immutable bool) error {
	const fsImmutableFlag = 0x10 // FS_IMMUTABLE_FL
	flags := d.originalFlags
	if immutable {
		flags |= fsImmutableFlag
	}
	return unix.IoctlSetPointerInt(int(d.image.Fd()), unix.FS_IOC_SETFLAGS, flags)
}

// runCommand runs a command. It ignores the cancellation of the test's context, because the context is canceled
// before the cleanup function runs umount.
func (d *FragileDisk) runCommand(name string, args ...string) error {
	ctx := context.WithoutCancel(d.t.Context())
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w\n%s", name, args, err, out)
	}
	return nil
}
