package rawsocket

import (
	"errors"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Race builds replace the raw system calls with ordinary ones. `make test` runs all tests of the package with the raw
// calls.
func TestRawSyscallsReturnCountsAndErrors(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fds[0])
	defer syscall.Close(fds[1])
	sender, receiver := uintptr(fds[0]), uintptr(fds[1])
	buf := []byte("........")

	if n, err := read(receiver, buf); n != 0 || !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("read from an empty socket = %d, %v; want 0, EAGAIN", n, err)
	}
	if n, err := write(sender, []byte("hello")); n != 5 || err != nil {
		t.Fatalf("write = %d, %v; want 5, nil", n, err)
	}
	if n, err := read(receiver, buf[:3]); n != 3 || err != nil || string(buf) != "hel....." {
		t.Errorf("read into 3 bytes = %d, %v, buffer %q", n, err, buf)
	}
	if n, err := read(receiver, buf[3:]); n != 2 || err != nil || string(buf) != "hello..." {
		t.Errorf("read of the rest = %d, %v, buffer %q", n, err, buf)
	}

	if err := syscall.Shutdown(fds[0], syscall.SHUT_WR); err != nil {
		t.Fatal(err)
	}
	if n, err := read(receiver, buf); n != 0 || err != nil {
		t.Errorf("read at EOF = %d, %v; want 0, nil", n, err)
	}
	if n, err := write(sender, buf); n != 0 || !errors.Is(err, syscall.EPIPE) {
		t.Errorf("write after shutdown = %d, %v; want 0, EPIPE", n, err)
	}
}
