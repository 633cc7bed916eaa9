package worker

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// inMemory is how much of an answer waits in memory, in bytes.
const inMemory = 128 << 10

// spool holds the part of an answer that the caller has not taken yet. The protocol cannot slow a single call down, so
// a slow caller would hold up all calls of the worker. What does not fit into memory goes to a temporary file. Only
// when there is no room for that either, the writer waits.
type spool struct {
	disk       *atomic.Int64 // bytes of all spools' files
	more, room notify.Signal

	mu            sync.Mutex
	memory        bytes.Buffer // comes before what is in the file
	file          *os.File
	taken, filled int64 // offsets in the file
	ended         error // what follows the last byte; nil: more bytes may
	dropped       bool
}

// write adds bytes, unless ctx ends first.
func (s *spool) write(ctx context.Context, p []byte) {
	for !s.add(p) {
		select {
		case <-s.room:
		case <-ctx.Done():
			s.end(errGone)
			return
		}
	}
	s.more.Send()
}

// add says false if there is no room.
func (s *spool) add(p []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := int64(len(p))
	switch {
	case s.dropped || s.ended != nil:
	case s.filled == 0 && s.memory.Len()+len(p) <= inMemory:
		s.memory.Write(p)
	case s.disk.Add(size) <= spoolBytes && s.store(p) == nil:
		s.filled += size
	default:
		s.disk.Add(-size)
		return false
	}
	return true
}

//nolint:wrapcheck // nobody reads the error: the writer waits for room in memory
func (s *spool) store(p []byte) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "slimfaas-answer-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // the file lives on while it is open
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

// drop frees what the spool holds, and takes no more.
func (s *spool) drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropped, s.memory = true, bytes.Buffer{}
	s.closeFile()
	s.room.Send()
	s.more.Send()
}

func (s *spool) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // nothing in it is needed
		s.disk.Add(-s.filled)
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
	case s.dropped:
		return 0, errClosed
	case s.memory.Len() > 0:
		n, _ = s.memory.Read(p) // there are bytes
		return n, nil
	case s.taken == s.filled:
		return 0, s.ended
	}
	if n, err = s.file.ReadAt(p[:min(int64(len(p)), s.filled-s.taken)], s.taken); err != nil {
		return 0, fmt.Errorf("reading an answer from its temporary file: %w", err)
	}
	if s.taken += int64(n); s.taken == s.filled {
		s.closeFile()
	}
	return n, nil
}
