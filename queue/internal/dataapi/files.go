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
	// maxUploadIdle ensures that the parts from a dead edge are dropped within a minute. It must exceed the
	// 45 s that a live edge gives a caller for each part.
	maxUploadIdle = 55 * time.Second
	// readerGracePeriod is how long the parts of a file are kept for an edge that is about to start or resume
	// reading.
	readerGracePeriod = 10 * time.Second
)

// ErrFileGone means that the parts of a file have been freed.
var ErrFileGone = errors.New("the parts of the file are gone")

// PutPart returns the command that stores one part of a file.
func (s *Service) PutPart(p *wire.PutPart) (raftcmd.Command, error) {
	now := time.Now()
	c := &wire.DataCommand{NowUnixMs: now.UnixMilli(), Command: &wire.DataCommand_Part{Part: &wire.DataPart{
		Id: p.GetId(), Number: p.GetNumber(), Data: p.GetData(), EndUnixMs: now.Add(s.limits.UploadIdle).UnixMilli(),
	}}}
	s.viewState(func(state *datafsm.State) {
		c.MaxBytes = s.capacity(state.UsedBytes())
		if state.UsedBytes()+wire.PartSize > c.MaxBytes {
			s.pacer.recordFull(now)
		}
	})
	return toRaftCommand(c)
}

// DropUpload returns the command that discards the parts of an abandoned upload.
func DropUpload(id []byte) (raftcmd.Command, error) {
	return toRaftCommand(&wire.DataCommand{Command: &wire.DataCommand_DropUpload{DropUpload: id}})
}

// pinFile keeps the parts of a file from being freed until the edge that gets the response has had time to
// read them.
func (s *Service) pinFile(key datafsm.Changed, item *datafsm.Item) error {
	s.readers.expectReader(item.Seq, time.Now())
	if s.getItem(key).ETag != item.ETag { // retired before it was pinned, so it may have been freed
		return ErrFileGone
	}
	return nil
}

// ReadFile streams the content of a file to send. It holds one part in memory at a time.
func (s *Service) ReadFile(ctx context.Context, r *wire.ReadFileRequest, send func(chunk []byte) error) (err error) {
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	s.readers.beginRead(r.GetSeq())
	defer func() {
		s.readers.endRead(r.GetSeq(), err == nil, time.Now())
		s.sweepNow.Send()
	}()
	for offset := r.GetOffset(); offset < r.GetSize(); {
		part, err := s.node.Part(r.GetSeq(), uint32(offset/wire.PartSize))
		skip := offset % wire.PartSize
		if err != nil || skip >= uint64(len(part)) {
			return fmt.Errorf("reading at byte %d: %w", offset, errors.Join(ErrFileGone, err))
		}
		if err := send(part[skip:]); err != nil {
			return err
		}
		offset += uint64(len(part)) - skip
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

type fileReaders struct {
	open          int       // streams in progress
	expected      int       // readers that are about to start
	expectedUntil time.Time // when the expected readers are given up on
}

// updateFile applies change to the readers of one file, creating and deleting its entry as needed.
func (r *readerTracker) updateFile(seq uint64, change func(*fileReaders)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bySeq == nil {
		r.bySeq = map[uint64]*fileReaders{}
	}
	if r.bySeq[seq] == nil {
		r.bySeq[seq] = &fileReaders{}
	}
	file := r.bySeq[seq]
	change(file)
	if file.open == 0 && file.expected == 0 {
		delete(r.bySeq, seq)
	}
}

func (r *readerTracker) expectReader(seq uint64, now time.Time) {
	r.updateFile(seq, func(file *fileReaders) {
		file.expected, file.expectedUntil = file.expected+1, now.Add(readerGracePeriod)
	})
}

func (r *readerTracker) beginRead(seq uint64) {
	r.updateFile(seq, func(file *fileReaders) { file.open, file.expected = file.open+1, max(file.expected-1, 0) })
}

// endRead records the end of a stream. After an incomplete one, the edge is expected to resume.
func (r *readerTracker) endRead(seq uint64, complete bool, now time.Time) {
	if !complete {
		r.expectReader(seq, now)
	}
	r.updateFile(seq, func(file *fileReaders) { file.open-- })
}

// filesInUse returns the files that have open or expected readers, and forgets the others.
func (r *readerTracker) filesInUse(now time.Time) map[uint64]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	inUse := make(map[uint64]bool, len(r.bySeq))
	for seq, file := range r.bySeq {
		if file.open > 0 || now.Before(file.expectedUntil) {
			inUse[seq] = true
		} else {
			delete(r.bySeq, seq)
		}
	}
	return inUse
}
