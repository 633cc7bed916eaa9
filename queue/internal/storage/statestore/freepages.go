package statestore

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"

	"go.etcd.io/bbolt"

	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
)

// bbolt reuses the pages of deleted values, but never shrinks a file. A starting store therefore rewrites a file that
// is mostly free. A running store punches holes where the free pages are, which needs no space for a copy and works
// however much of the file is still in use.

const (
	// The file is compacted at startup if its free space is at least minFreeBytesToCompact and at least three
	// quarters of its size.
	minFreeBytesToCompact = 64 << 20
	// compactTxBytes is how much one transaction copies during compaction.
	compactTxBytes = 16 << 20

	// Finding the free pages reads all others, so it is worthwhile only for minReleaseBytes, and for the bytes in use
	// divided by releaseShareDivisor.
	minReleaseBytes, releaseShareDivisor = 1 << 20, 64
	// maxHoleBytes limits how much one system call releases, and thereby how long a write waits for it.
	maxHoleBytes = 8 << 20
)

// compactIfMostlyFree rewrites the file if it is mostly free space, as after many queued calls have finished. It
// leaves the file as it is if the disk has no space for the copy.
func (s *Store) compactIfMostlyFree(db *bbolt.DB) (*bbolt.DB, error) {
	var size, freeBytes int64
	err := db.View(func(tx *bbolt.Tx) error {
		size, freeBytes = tx.Size(), int64(db.Stats().FreePageN)*int64(db.Info().PageSize)
		return nil
	})
	if err != nil || freeBytes < minFreeBytesToCompact || freeBytes < size/4*3 {
		return db, err
	}
	err = s.writeCompactedFile(db, size-freeBytes)
	if errors.Is(err, disk.ErrNoRoom) || disk.IsFull(err) {
		_ = os.Remove(s.path(compactedFile)) // the next start tries again
		return db, nil
	}
	if err := errors.Join(err, db.Close()); err != nil {
		return nil, fmt.Errorf("compacting the state: %w", err)
	}
	if err := os.Rename(s.path(compactedFile), s.path(stateFile)); err != nil {
		return nil, fmt.Errorf("putting the compacted state in place: %w", err)
	}
	if err := syncDir(s.dir); err != nil {
		return nil, err
	}
	db, _, err = openState(s.path(stateFile))
	return db, err
}

func (s *Store) writeCompactedFile(db *bbolt.DB, usedBytes int64) error {
	space, err := disk.Stat(s.dir)
	if err != nil {
		return err
	}
	if err := space.CheckRoom(usedBytes); err != nil {
		return err
	}
	compacted, err := bbolt.Open(s.path(compactedFile), fileMode, &bbolt.Options{
		NoSync:         true,
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		Timeout:        lockTimeout,
	})
	if err != nil {
		return err
	}
	return errors.Join(bbolt.Compact(compacted, db, compactTxBytes), compacted.Sync(), compacted.Close())
}

// ReleaseFreePages returns the file's free pages to the file system if they take at least minBytes. It does nothing
// while a snapshot or another reader may still need them. Reads and Commit continue meanwhile. With mayDelayWrites,
// layers are not written until it has finished. Otherwise it stops at the first write.
func (s *Store) ReleaseFreePages(minBytes int64, mayDelayWrites bool) (err error) {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // an unreadable sector faults
	defer recoverBoltPanic(&err)
	usedBytes, unusedBytes := s.measureAllocation()
	unreleasableBytes := min(s.unreleasableBytes.Load(), unusedBytes)
	s.unreleasableBytes.Store(unreleasableBytes)
	if unusedBytes-unreleasableBytes < max(minBytes, minReleaseBytes, usedBytes/releaseShareDivisor) {
		return nil
	}
	withoutWrites := func(step func() error) error {
		s.writeMu.Lock()
		defer s.writeMu.Unlock()
		return step()
	}
	if mayDelayWrites {
		s.writeMu.Lock()
		defer s.writeMu.Unlock()
		withoutWrites = func(step func() error) error { return step() }
	}
	err = s.punchFreePages(withoutWrites)
	if errors.Is(err, errPagesInUse) {
		return nil
	}
	if !disk.IsFull(err) { // a hole can need a block for the file system's own records
		_, unusedBytes = s.measureAllocation()
		s.unreleasableBytes.Store(unusedBytes)
	}
	if err != nil {
		return fmt.Errorf("releasing the free pages of %s: %w", stateFile, err)
	}
	return nil
}

// measureAllocation divides the disk space of the file into the pages that are in use and the rest. The caller holds
// dbMu.
func (s *Store) measureAllocation() (usedBytes, unusedBytes int64) {
	usedBytes = s.databaseBytes() - s.freePageBytes()
	return usedBytes, max(0, disk.AllocatedBytes(s.path(stateFile))-usedBytes)
}

var errPagesInUse = errors.New("a transaction may use the free pages")

// punchFreePages releases only pages that bbolt itself may overwrite at that moment, so a crash is harmless.
// withoutWrites must run a step while no write transaction can. The caller holds dbMu.
func (s *Store) punchFreePages(withoutWrites func(step func() error) error) error {
	var txID int
	var stats bbolt.Stats
	// A write transaction frees the pages that no reader needs any more, and updates the statistics.
	err := withoutWrites(func() error {
		tx, err := s.db.Begin(true)
		if err != nil {
			return err
		}
		txID = tx.ID() - 1
		err = tx.Rollback()
		stats = s.db.Stats()
		return err
	})
	if err != nil {
		return err
	}
	if stats.PendingPageN > 0 {
		return errPagesInUse
	}
	var ranges []boltfile.Range
	err = s.viewUnchanged(txID, func(tx *bbolt.Tx) (err error) {
		ranges, err = boltfile.UnusedRanges(tx, maxHoleBytes)
		return wrapStructureError(err)
	})
	if err != nil {
		return err
	}
	var unusedBytes int64
	for _, r := range ranges {
		unusedBytes += r.Length
	}
	// The two differ if the file has a stored freelist, which the next write removes.
	if unusedBytes != int64(stats.FreePageN)*int64(s.db.Info().PageSize) {
		return errPagesInUse
	}
	file, err := os.OpenFile(s.path(stateFile), os.O_WRONLY, fileMode)
	if err != nil {
		return err
	}
	for i := 0; i < len(ranges) && err == nil; i++ {
		punch := func(*bbolt.Tx) error { return disk.PunchHole(file, ranges[i].Offset, ranges[i].Length) }
		err = withoutWrites(func() error { return s.viewUnchanged(txID, punch) })
	}
	return errors.Join(err, file.Close())
}

// viewUnchanged calls view in a read transaction, unless the file has been written since transaction txID or the node
// is stopping.
func (s *Store) viewUnchanged(txID int, view func(*bbolt.Tx) error) error {
	select {
	case <-s.stopRetrying:
		return errPagesInUse
	default:
	}
	return s.db.View(func(tx *bbolt.Tx) error {
		if tx.ID() != txID {
			return errPagesInUse
		}
		return view(tx)
	})
}
