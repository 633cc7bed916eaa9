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

// popular are ports that applications take by themselves. A function that was given one of them would be in the way of the next that wants it.
var popular = []int{3000, 3001, 4000, 4200, 5000, 5001, 5173, 5174, 5432, 5500, 5555, 5672, 8000, 8080, 8081, 8888, 9000}

// Range hands out ports of functions. It goes round, so that a port comes back as late as possible: whoever still knows a
// stopped replica's address should meet a refusal there and not another function. It begins anywhere, and no two stacks of one user hand out
// the same port at one time: each locks the bytes of a file whose numbers are its ports.
type Range struct {
	from, to int

	mu   sync.Mutex // guards what follows
	next int
	out  map[int]bool
	claims
}

// claims are ports that no other stack of this user chooses, also while nobody listens on them.
type claims struct {
	locks *os.File // nil: not needed yet
}

// NewRange hands out from–to, both included.
func NewRange(from, to int) *Range {
	return &Range{from: from, to: to, next: from + rand.IntN(to-from+1), out: map[int]bool{}}
}

// Take returns a port that nobody listens on. Give it back with Give.
func (r *Range) Take() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.open(); err != nil {
		return 0, err
	}
	for _, last := range []bool{false, true} {
		for range r.to - r.from + 1 {
			port := r.next
			r.next = after(r.next, r.from, r.to)
			if !r.out[port] && (last || !slices.Contains(popular, port)) && r.claim(port) {
				r.out[port] = true
				return port, nil
			}
		}
	}
	return 0, fmt.Errorf("no port of processPorts %d–%d is free (%d are ours)", r.from, r.to, len(r.out))
}

func (c *claims) open() error {
	if c.locks != nil {
		return nil
	}
	dir, err := locks()
	if err != nil {
		return err
	}
	if c.locks, err = os.OpenFile(filepath.Join(dir, "functions"), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return fmt.Errorf("opening the file that says which ports functions have: %w", err)
	}
	return nil
}

// lock takes or gives the lock of a port. False: another stack has it.
func (c *claims) lock(port int, how int16) bool {
	for {
		err := unix.FcntlFlock(c.locks.Fd(), setLock, &unix.Flock_t{Type: how, Start: int64(port), Len: 1})
		if !errors.Is(err, unix.EINTR) {
			return err == nil
		}
	}
}

// claim takes a port. False: another stack has it, or somebody listens there.
func (c *claims) claim(port int) bool {
	if !c.lock(port, unix.F_WRLCK) {
		return false
	}
	if !free(port) {
		c.lock(port, unix.F_UNLCK)
		return false
	}
	return true
}

// Give returns a port.
func (r *Range) Give(port int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.out[port] {
		delete(r.out, port)
		r.lock(port, unix.F_UNLCK)
	}
}
