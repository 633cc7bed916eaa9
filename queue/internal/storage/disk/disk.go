package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	// ballastFile names the ballast, a file that only reserves space in the data directory. It is released
	// when the disk is nearly full, so that the node can still save its Raft term and vote.
	ballastFile = "ballast"
	// The ballast takes at most the disk's size divided by ballastDiskDivisor.
	ballastDiskDivisor = 20
)

// Level classifies disk usage. Each level includes the restrictions of the levels below it.
type Level uint8

// The levels, in the order they are reached.
const (
	// LevelNormal means that there are no restrictions.
	LevelNormal Level = iota
	// LevelRejectCalls means that the queue rejects new async function calls.
	LevelRejectCalls
	// LevelTransferLeadership means that this node should not be the Raft leader. On reaching this level,
	// Refresh releases half of the ballast.
	LevelTransferLeadership
	// LevelFull means that a follower stores no entries while the other voters can commit without it. It begins
	// halfway between TransferLeadershipPercent and a full disk, unless its reserve is capped.
	LevelFull
)

func (l Level) String() string {
	return [...]string{"roomy", "refusing", "hand-over", "full"}[l]
}

// Limits configures the usage thresholds and the ballast.
type Limits struct {
	RejectCallsPercent        float64 // usage in percent at which calls are rejected
	TransferLeadershipPercent float64 // usage in percent at which leadership is transferred
	BallastBytes              int64   // bytes to reserve, at most a twentieth of the disk; 0 for none

	// A percentage that the user has set applies as it is. The space that a default reserves is capped.
	IsRejectCallsExplicit, IsTransferLeadershipExplicit bool
}

// Validate returns an error if the limits are out of range or inconsistent.
func (l Limits) Validate() error {
	if (l.RejectCallsPercent > 0 && l.RejectCallsPercent < 1) ||
		(l.TransferLeadershipPercent > 0 && l.TransferLeadershipPercent < 1) {
		return fmt.Errorf("invalid disk thresholds %g%% and %g%%: expected percentages, such as 85 rather than 0.85",
			l.RejectCallsPercent, l.TransferLeadershipPercent)
	}
	if l.RejectCallsPercent <= 0 || l.TransferLeadershipPercent < l.RejectCallsPercent ||
		l.TransferLeadershipPercent >= 100 || l.BallastBytes < 0 {
		return fmt.Errorf("invalid disk thresholds %g%% (refuse) and %g%% (handover), or ballast of %d bytes: expected 0 < "+
			"refuse ≤ handover < 100 and ballast ≥ 0; to refuse above the handover percentage, raise both",
			l.RejectCallsPercent, l.TransferLeadershipPercent, l.BallastBytes)
	}
	return nil
}

// Space is the usage of a file system.
type Space struct {
	UsedPercent float64 // used space as a percentage of used plus free space, as df reports it
	// FreeBytes excludes the blocks that are reserved for root.
	FreeBytes  int64
	TotalBytes int64
	// RootBytes is the free space that only root may use.
	RootBytes int64
	// SnapshotBytes is the free space that a snapshot of the node's state needs. Stat leaves it 0.
	SnapshotBytes int64
}

// usableBytes returns the size that UsedPercent refers to.
func (s Space) usableBytes() int64 { return s.TotalBytes - s.RootBytes }

func (s Space) percentOf(bytes int64) float64 { return 100 * float64(bytes) / float64(s.usableBytes()) }

// Stat returns the usage of the file system that contains dir.
func Stat(dir string) (Space, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return Space{}, fmt.Errorf("checking the free space of %s: %w", dir, err)
	}
	return spaceFromStatfs(&s), nil
}

func spaceFromStatfs(s *syscall.Statfs_t) Space {
	usedBlocks := s.Blocks - s.Bfree
	bytesPerBlock := blockSize(s)
	space := Space{FreeBytes: int64(s.Bavail) * bytesPerBlock, TotalBytes: int64(s.Blocks) * bytesPerBlock}
	space.RootBytes = int64(s.Bfree)*bytesPerBlock - space.FreeBytes
	if usableBlocks := usedBlocks + s.Bavail; usableBlocks > 0 {
		space.UsedPercent = 100 * float64(usedBlocks) / float64(usableBlocks)
	}
	return space
}

// IsFull reports whether err means that the disk or quota is full. After any other write error, the disk's
// contents are unknown.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Disk tracks the usage of a data directory's file system and manages its ballast. It is safe for concurrent
// use.
type Disk struct {
	dir    string
	limits Limits
	log    *slog.Logger
	stat   func(dir string) (Space, error)

	mu           sync.Mutex // guards the fields below and the ballast file
	space        Space
	thresholds   thresholds
	level        Level
	ballastBytes int64
	loggedLevel  Level
	loggedAt     [LevelFull + 1]time.Time // when each level was last logged
}

// NewDisk checks the usage once and reserves the ballast if there is enough space. stat measures the usage:
// pass this package's Stat function, or a fake in tests.
func NewDisk(dir string, limits Limits, stat func(dir string) (Space, error), log *slog.Logger) (*Disk, error) {
	d := &Disk{dir: dir, limits: limits, log: log, stat: stat}
	if info, err := os.Stat(d.ballastPath()); err == nil {
		d.ballastBytes = info.Size()
	}
	return d, d.Refresh()
}

func (d *Disk) ballastPath() string { return filepath.Join(d.dir, ballastFile) }

// Level returns the level as of the last Refresh.
func (d *Disk) Level() Level {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.level
}

// Space returns the usage as of the last Refresh.
func (d *Disk) Space() Space {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.space
}

// Status describes a disk and its effective limits.
type Status struct {
	Space
	Level              Level
	BallastBytes       int64
	RejectCallsPercent float64 // the usage at which LevelRejectCalls begins
	AvailableBytes     int64   // how much may be written until then
	ShortfallBytes     int64   // how much must be freed to return to LevelNormal
}

// Status returns the status as of the last Refresh.
func (d *Disk) Status() Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.statusLocked()
}

func (d *Disk) statusLocked() Status {
	reject := d.thresholds[LevelRejectCalls]
	status := Status{Space: d.space, Level: d.level, BallastBytes: d.ballastBytes, RejectCallsPercent: reject.begin}
	sizeBytes := d.space.TotalBytes
	if reject.begin > d.limits.RejectCallsPercent {
		sizeBytes = d.space.usableBytes() // root's blocks can be many times the size of a capped reserve
	}
	status.AvailableBytes = int64(max(0, reject.begin-d.space.UsedPercent) / 100 * float64(sizeBytes))
	if d.level > LevelNormal {
		status.ShortfallBytes = int64((d.space.UsedPercent-reject.end)/100*float64(d.space.usableBytes())) + 1
	}
	return status
}

// BallastBytes returns the current size of the ballast in bytes.
func (d *Disk) BallastBytes() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ballastBytes
}

// Refresh measures the usage, updates the level, and shrinks or restores the ballast accordingly. It returns
// an error only if the measurement fails.
func (d *Disk) Refresh() error { return d.refresh(true) }

// RefreshAfterReclaim is like Refresh, but returns to LevelNormal as soon as the usage is below the point at which
// LevelRejectCalls begins. Otherwise a node that accepted calls just below that point would never do so again after
// one backlog.
func (d *Disk) RefreshAfterReclaim() error { return d.refresh(false) }

func (d *Disk) refresh(useHysteresis bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	space, err := d.stat(d.dir)
	if err != nil {
		return err
	}
	previousLevel := d.level
	d.space = space
	d.thresholds = d.limits.thresholdsFor(space)
	d.level = d.thresholds.levelFor(space.UsedPercent, previousLevel)
	if !useHysteresis && d.thresholds.levelFor(space.UsedPercent, LevelNormal) == LevelNormal {
		d.level = LevelNormal
	}
	if d.level >= LevelTransferLeadership && previousLevel < LevelTransferLeadership {
		d.shrinkBallast(d.ballastBytes / 2)
	} else if d.level == LevelNormal {
		d.reserveBallast()
	}
	d.logLevelChange(time.Now())
	return nil
}

// logLevelChange logs the level if it differs from the one that was logged last, but each level at most once in
// RepeatLogInterval. The caller holds mu.
func (d *Disk) logLevelChange(now time.Time) {
	if d.level == d.loggedLevel || now.Sub(d.loggedAt[d.level]) < RepeatLogInterval {
		return
	}
	d.log.Warn("disk usage level changed",
		"disk_level", d.level.String(), "was", d.loggedLevel.String(), "used_percent", int(d.space.UsedPercent),
		"free_bytes", d.space.FreeBytes, "bytes_to_free", d.statusLocked().ShortfallBytes, "dir", d.dir)
	d.loggedLevel = d.level
	d.loggedAt[d.level] = now
}

// WriteUsingBallast runs a write that the node depends on. If the disk is full, it releases all ballast and
// retries once.
func (d *Disk) WriteUsingBallast(write func() error) error {
	err := write()
	if !IsFull(err) || !d.releaseAllBallast() {
		return err
	}
	if retryErr := write(); retryErr != nil {
		return fmt.Errorf("%w (even after releasing the ballast)", retryErr)
	}
	return nil
}

// releaseAllBallast deletes the ballast, and reports whether that freed any space.
func (d *Disk) releaseAllBallast() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.shrinkBallast(0)
}

// shrinkBallast shrinks the ballast to keepBytes, and reports whether that freed any space. The caller holds
// mu.
func (d *Disk) shrinkBallast(keepBytes int64) (released bool) {
	if d.ballastBytes <= keepBytes {
		return false
	}
	err := os.Truncate(d.ballastPath(), keepBytes)
	if keepBytes == 0 {
		err = os.Remove(d.ballastPath())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		d.log.Error("failed to release the ballast", "err", err)
		return false
	}
	d.log.Warn("disk nearly full; ballast released", "bytes", d.ballastBytes-keepBytes, "left_bytes", keepBytes)
	d.ballastBytes = keepBytes
	return true
}

// reserveBallast creates the ballast, unless that would bring usage close to LevelRejectCalls. A failure is
// only logged, because the node does not need the ballast until the disk fills. The caller holds mu.
func (d *Disk) reserveBallast() {
	size := min(d.limits.BallastBytes, d.space.TotalBytes/ballastDiskDivisor)
	if d.ballastBytes >= size || size <= 0 {
		return
	}
	percentWithBallast := d.space.UsedPercent + 100*float64(size)/float64(d.space.TotalBytes)
	if percentWithBallast >= d.thresholds[LevelRejectCalls].end {
		return
	}
	if err := allocate(d.ballastPath(), size); err != nil {
		_ = os.Remove(d.ballastPath())
		d.log.Warn("failed to reserve the ballast", "bytes", size, "err", err)
		return
	}
	d.ballastBytes = size
}
