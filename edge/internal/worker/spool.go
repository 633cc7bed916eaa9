package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// inMemory is how much of an answer waits in memory, in bytes.
	inMemory = 128 << 10
	// maxStall is how long a full spool may stop the reading of a worker's connection: at a time, and in total while
	// the worker has other calls.
	maxStall = time.Second
)

// spool holds the part of an answer that the caller has not taken yet. The protocol cannot slow a single call down, so
// a slow caller would hold up all calls of the worker. What does not fit into memory goes to a temporary file. When
// there is no space for that either, the writer waits for maxStall, and then evicts the largest backlog.
type spool struct {
	space      *spoolSpace
	function   string // for the log
	more, room notify.Signal
	stalled    time.Duration // how long the writer has kept other calls waiting; belongs to the writer

	mu            sync.Mutex
	memory        bytes.Buffer // comes before what is in the file
	file          *os.File
	taken, filled int64 // offsets in the file
	ended         error // what follows the last byte; nil: more bytes may
	dropped       error // what the reader gets in place of any bytes; nil: the spool is in use
}

// write adds bytes, unless ctx ends first. shared reports whether other calls depend on the writer.
func (s *spool) write(ctx context.Context, p []byte, shared func() bool) {
	var waited time.Duration
	for full := s.add(p); full != nil; full = s.add(p) {
		left := maxStall - waited
		if shared() {
			left = min(left, maxStall-s.stalled)
		}
		if left <= 0 {
			s.space.evictLargest(s, full)
			continue
		}
		began := time.Now()
		select {
		case <-s.room:
		case <-time.After(left):
		case <-ctx.Done():
			s.end(errGone)
			return
		}
		elapsed := time.Since(began)
		waited += elapsed
		if shared() {
			s.stalled += elapsed
		}
	}
	s.more.Send()
}

// add stores bytes, or returns why there is no space for them.
func (s *spool) add(p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.dropped != nil || s.ended != nil:
		return nil
	case s.filled == 0 && s.memory.Len()+len(p) <= inMemory:
		s.memory.Write(p)
		return nil
	}
	size := int64(len(p))
	if !addUpTo(&s.space.used, size, spoolBytes) {
		return errors.New("the temporary files of this edge have reached their limit of 1 GiB")
	}
	if err := s.store(p); err != nil {
		s.space.used.Add(-size)
		return err
	}
	s.filled += size
	return nil
}

//nolint:wrapcheck // the errors name the step and the file
func (s *spool) store(p []byte) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "slimfaas-answer-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // the file lives on while it is open
		s.space.files.Store(s, nil)
	}
	_, err = s.file.WriteAt(p, s.filled)
	return err
}

// end says what the reader gets after the last byte. The first end counts.
func (s *spool) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		s.ended = err
	}
	s.more.Send()
}

// drop frees what the spool holds, and takes no more. The reader gets reason, even if the answer had ended.
func (s *spool) drop(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropped, s.ended, s.memory = reason, reason, bytes.Buffer{}
	s.closeFile()
	s.room.Send()
	s.more.Send()
}

func (s *spool) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // nothing in it is needed
		s.space.used.Add(-s.filled)
		s.space.files.Delete(s)
		s.file, s.taken, s.filled = nil, 0, 0
	}
}

// unread counts the bytes that wait. ended is what follows them; nil: more bytes may.
func (s *spool) unread() (n int64, ended error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.memory.Len()) + s.filled - s.taken, s.ended
}

// read takes the next bytes, and waits for them at most for patience.
func (s *spool) read(p []byte, patience time.Duration) (int, error) {
	var late <-chan time.Time
	for {
		if n, err := s.take(p); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if late == nil {
			late = time.After(patience)
		}
		select {
		case <-s.more:
		case <-late:
			return 0, fmt.Errorf("the worker has sent nothing for %s: %w", patience, os.ErrDeadlineExceeded)
		}
	}
}

func (s *spool) take(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.room.Send()
	switch {
	case s.dropped != nil:
		return 0, s.dropped
	case s.memory.Len() > 0:
		n, _ = s.memory.Read(p) // there are bytes
		return n, nil
	case s.taken == s.filled:
		return 0, s.ended
	}
	if n, err = s.file.ReadAt(p[:min(int64(len(p)), s.filled-s.taken)], s.taken); err != nil {
		return 0, fmt.Errorf("reading an answer from its temporary file: %w", err)
	}
	s.taken += int64(n)
	if s.taken == s.filled {
		s.closeFile()
	}
	return n, nil
}
