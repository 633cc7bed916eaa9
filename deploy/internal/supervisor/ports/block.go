package ports

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// blockSize is the number of ports reserved for each stack, which is one local installation of SlimFaas. It leaves
// ample room for the stack's processes: a queue node needs five ports, an edge five and a scaler two.
const blockSize = 100

// Block is a range of ports reserved for one running stack of this user. Without it, two stacks that start at
// the same time could pick the same free port, and the slower one would fail to listen.
type Block struct {
	firstPort int
	lockFile  *os.File
	portLocks portLocks // locks single ports, since a preferred port may lie in another stack's block
}

// ReserveBlock reserves the block that name hashes to, or the next one that no running stack holds. The name
// is usually the state directory. The reservation lasts until Release is called or the process exits.
func ReserveBlock(name string) (*Block, error) {
	dir, err := lockDir()
	if err != nil {
		return nil, err
	}
	// The blocks of all stacks lie in this range, just below the system's ephemeral ports.
	low, high := stackPortRange()
	blockCount := (high - low + 1) / blockSize
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // never fails
	for i := range blockCount {
		blockIndex := (int(h.Sum32()%uint32(blockCount)) + i) % blockCount
		first := low + blockIndex*blockSize
		lock, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(first)), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return nil, fmt.Errorf("opening the lock file of a port block: %w", err)
		}
		if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			return &Block{firstPort: first, lockFile: lock}, nil
		}
		_ = lock.Close()
	}
	return nil, fmt.Errorf("no block of ports is free: %d stacks are running", blockCount)
}

// lockDir creates and returns the directory of the lock files through which this user's stacks coordinate.
func lockDir() (string, error) {
	dir := filepath.Join(os.TempDir(), "slimfaas-ports-"+strconv.Itoa(os.Getuid()))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("creating the port lock directory: %w", err)
	}
	return dir, checkPrivateDir(dir)
}

// checkPrivateDir returns an error if dir belongs to another user, is a symbolic link, or is writable by
// others. Another user could then hold every lock in it, or redirect our files elsewhere.
func checkPrivateDir(dir string) error {
	var stat unix.Stat_t
	if err := unix.Lstat(dir, &stat); err != nil {
		return fmt.Errorf("checking the port lock directory: %w", err)
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFDIR || int(stat.Uid) != os.Getuid() || stat.Mode&0o022 != 0 {
		return fmt.Errorf("%s records which ports are in use, so it must be a directory owned by user %d that nobody else "+
			"can write to; it is owned by user %d and has mode %o: remove it, or set TMPDIR to a directory of your own",
			dir, os.Getuid(), stat.Uid, stat.Mode)
	}
	return nil
}

// Claim reserves count ports from first on. It returns a BusyError if another stack has reserved one of them, even
// if that stack is still starting and does not listen yet.
func (b *Block) Claim(first, count int, neededBy string) error {
	if err := b.portLocks.open(); err != nil {
		return err
	}
	for port := first; port < first+count; port++ {
		if !b.portLocks.setLock(port, unix.F_WRLCK) {
			holder := cmp.Or(DescribeListener(port), "another SlimFaas stack")
			return &BusyError{Port: port, NeededBy: neededBy, Holder: holder}
		}
		if !isFree(port) { // AssignPorts reports it
			b.portLocks.setLock(port, unix.F_UNLCK)
		}
	}
	return nil
}

func (b *Block) contains(port int) bool { return port >= b.firstPort && port < b.firstPort+blockSize }

// Release makes the block, and the single ports locked in portLocks, available to other stacks.
func (b *Block) Release() error {
	if b.portLocks.file != nil {
		b.portLocks.file.Close()
	}
	return b.lockFile.Close()
}
