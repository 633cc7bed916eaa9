package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// popularPorts are default ports of common applications. They are allocated last, because a function that got
// one would block an application that insists on it.
var popularPorts = []int{
	3000, 3001, 4000, 4200, 5000, 5001, 5173, 5174, 5432, 5500, 5555, 5672, 8000, 8080, 8081, 8888, 9000,
}

// Allocator allocates ports to functions. It starts at a random port and cycles through the range, so that a port is
// reused as late as possible. A client with the address of a stopped replica then gets a refused connection instead of
// another function. File locks keep two stacks of one user from allocating the same port.
type Allocator struct {
	minPort, maxPort int

	mu            sync.Mutex // guards the fields below
	nextCandidate int
	allocated     map[int]bool
	portLocks
}

// portLocks reserves ports against the other stacks of this user, even while nothing listens on them. Port n
// is reserved by locking byte n of a shared file.
type portLocks struct {
	file *os.File // nil until opened
}

// NewAllocator returns an Allocator for the ports between from and to, inclusive.
func NewAllocator(from, to int) *Allocator {
	return &Allocator{minPort: from, maxPort: to, nextCandidate: from + rand.IntN(to-from+1), allocated: map[int]bool{}}
}

// Allocate returns a port on which nothing listens. The caller must return it with Release.
func (a *Allocator) Allocate() (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.open(); err != nil {
		return 0, err
	}
	for _, allowPopular := range []bool{false, true} {
		for range a.maxPort - a.minPort + 1 {
			port := a.nextCandidate
			a.nextCandidate = nextPort(a.nextCandidate, a.minPort, a.maxPort)
			if !a.allocated[port] && (allowPopular || !slices.Contains(popularPorts, port)) && a.tryClaim(port) {
				a.allocated[port] = true
				return port, nil
			}
		}
	}
	return 0, fmt.Errorf("no port in processPorts %d–%d is free (SlimFaas uses %d of them)",
		a.minPort, a.maxPort, len(a.allocated))
}

// Reserve takes a specific port, which may lie outside the range, and reports whether that was possible. A port on
// which something listens is taken only if isOurs returns true. The caller must return it with Release.
func (a *Allocator) Reserve(port int, isOurs func(port int) bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.allocated[port] || a.open() != nil || !a.setLock(port, unix.F_WRLCK) {
		return false
	}
	// isFree is asked twice, because our own listener may close meanwhile.
	if !isFree(port) && !isOurs(port) && !isFree(port) {
		a.setLock(port, unix.F_UNLCK)
		return false
	}
	a.allocated[port] = true
	return true
}

// open opens the shared lock file, unless it is already open.
func (l *portLocks) open() error {
	if l.file != nil {
		return nil
	}
	dir, err := lockDir()
	if err != nil {
		return err
	}
	l.file, err = os.OpenFile(filepath.Join(dir, "functions"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("opening the port lock file: %w", err)
	}
	return nil
}

// setLock locks a port if lockType is F_WRLCK, and unlocks it if lockType is F_UNLCK. It returns false if
// another stack holds the lock.
func (l *portLocks) setLock(port int, lockType int16) bool {
	for {
		err := unix.FcntlFlock(l.file.Fd(), fcntlLockCommand, &unix.Flock_t{Type: lockType, Start: int64(port), Len: 1})
		if !errors.Is(err, unix.EINTR) {
			return err == nil
		}
	}
}

// tryClaim reserves a port. It returns false if another stack has reserved it or something listens on it.
func (l *portLocks) tryClaim(port int) bool {
	if !l.setLock(port, unix.F_WRLCK) {
		return false
	}
	if !isFree(port) {
		l.setLock(port, unix.F_UNLCK)
		return false
	}
	return true
}

// Release returns an allocated port to the range.
func (a *Allocator) Release(port int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.allocated[port] {
		delete(a.allocated, port)
		a.setLock(port, unix.F_UNLCK)
	}
}
