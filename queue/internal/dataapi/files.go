package dataapi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// maxUploadIdleTimeout is the longest time that an upload may go without a new part. An edge forwards a large file
	// to the queue in chunks, called parts. The timeout drops the parts from a crashed edge within a minute. It must
	// exceed 45 s, which is how long an edge waits for its HTTP client to send each part.
	maxUploadIdleTimeout = 55 * time.Second
	// readerGracePeriod is how long the parts of a file are kept for an edge that is about to start or resume
	// reading.
	readerGracePeriod = 10 * time.Second
)

// ErrFileGone means that the parts of a file have been freed.
var ErrFileGone = errors.New("the file's parts no longer exist")

// PutPartCommand returns the command that stores one part of a file.
func (s *Service) PutPartCommand(p *wire.PutPart) (raftcmd.Command, error) {
	now := time.Now()
	c := &wire.DataCommand{
		NowUnixMs: now.UnixMilli(),
		Command: &wire.DataCommand_Part{Part: &wire.DataPart{
			Id:        p.GetId(),
			Number:    p.GetNumber(),
			Data:      p.GetData(),
			EndUnixMs: now.Add(s.limits.UploadIdleTimeout).UnixMilli(),
		}},
	}
	s.viewState(func(state *datafsm.State) {
		// The command carries the store's capacity, so that all nodes enforce the same limit.
		c.MaxBytes = s.capacityBytes(state.UsedBytes())
		if state.UsedBytes()+wire.PartSize > c.MaxBytes {
			s.pacer.recordStoreFull(now) // makes the sweeper remove expired items in the largest batches
		}
	})
	return toRaftCommand(c)
}

// DropUploadCommand returns the command that discards the parts of an abandoned upload.
func DropUploadCommand(id []byte) (raftcmd.Command, error) {
	return toRaftCommand(&wire.DataCommand{Command: &wire.DataCommand_DropUpload{DropUpload: id}})
}

// pinFile keeps the parts of a file from being freed for readerGracePeriod. The response to a GET only
// describes the file, and the edge needs that time to request the content with ReadFile.
func (s *Service) pinFile(key datafsm.ItemKey, item *datafsm.Item) error {
	s.readers.expectReader(item.Seq, time.Now())
	if s.getItem(key).ETag != item.ETag { // replaced or deleted before it was pinned, so its parts may have been freed
		return ErrFileGone
	}
	return nil
}

// ReadFile streams the content of a file to send.
// It holds one part in memory at a time, and send must not keep it.
func (s *Service) ReadFile(ctx context.Context, r *wire.ReadFileRequest, send func(chunk []byte) error) (err error) {
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	s.readers.beginRead(r.GetSeq())
	defer func() {
		s.readers.endRead(r.GetSeq(), err == nil, time.Now())
		s.sweepNow.Send() // wakes RunSweeper, which frees the parts of deleted files that nobody reads
	}()
	for offset := r.GetOffset(); offset < r.GetSize(); {
		part, err := s.node.BodyPart(r.GetSeq(), uint32(offset/wire.PartSize))
		offsetInPart := offset % wire.PartSize
		if err != nil || offsetInPart >= uint64(len(part)) {
			return fmt.Errorf("reading at byte %d: %w", offset, errors.Join(ErrFileGone, err))
		}
		if err := send(part[offsetInPart:]); err != nil {
			return err
		}
		offset += uint64(len(part)) - offsetInPart
		wire.RecyclePart(part)
	}
	return nil
}

// readerTracker tracks which files are being read through this node, by the sequence number of their parts.
// This is not replicated, so a new leader frees nothing for readerGracePeriod. The zero value is ready to
// use.
type readerTracker struct {
	mu    sync.Mutex // guards bySeq and its values
	bySeq map[uint64]*fileReaders
}

// fileReaders counts the current and expected readers of one file.
type fileReaders struct {
	openStreams          int
	expectedReaders      int       // readers that are about to start
	expectationExpiresAt time.Time // after this, expectedReaders no longer protect the file
}

// updateFile applies update to the readers of one file, creating and deleting its entry as needed.
func (r *readerTracker) updateFile(seq uint64, update func(*fileReaders)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bySeq == nil {
		r.bySeq = map[uint64]*fileReaders{}
	}
	if r.bySeq[seq] == nil {
		r.bySeq[seq] = &fileReaders{}
	}
	file := r.bySeq[seq]
	update(file)
	if file.openStreams == 0 && file.expectedReaders == 0 {
		delete(r.bySeq, seq)
	}
}

// expectReader protects a file for readerGracePeriod, so that an edge can start or resume reading it.
func (r *readerTracker) expectReader(seq uint64, now time.Time) {
	r.updateFile(seq, func(file *fileReaders) {
		file.expectedReaders, file.expectationExpiresAt = file.expectedReaders+1, now.Add(readerGracePeriod)
	})
}

// beginRead records that an expected reader has opened its stream.
func (r *readerTracker) beginRead(seq uint64) {
	r.updateFile(seq, func(file *fileReaders) {
		file.openStreams, file.expectedReaders = file.openStreams+1, max(file.expectedReaders-1, 0)
	})
}

// endRead records the end of a stream. If the stream broke off, the edge is expected to resume reading.
func (r *readerTracker) endRead(seq uint64, readToEnd bool, now time.Time) {
	if !readToEnd {
		r.expectReader(seq, now)
	}
	r.updateFile(seq, func(file *fileReaders) { file.openStreams-- })
}

// pruneAndListInUse returns the sequence numbers of the files that have open streams or expected readers, and
// deletes the entries of the others.
func (r *readerTracker) pruneAndListInUse(now time.Time) map[uint64]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	inUse := make(map[uint64]bool, len(r.bySeq))
	for seq, file := range r.bySeq {
		if file.openStreams > 0 || now.Before(file.expectationExpiresAt) {
			inUse[seq] = true
		} else {
			delete(r.bySeq, seq)
		}
	}
	return inUse
}
