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
	// spoolMemoryBytes is how much of a response is buffered in memory.
	spoolMemoryBytes = 128 << 10
	// maxStall limits how long a full spool may block the reading of a worker's connection. The limit applies
	// to each write, and also to the sum of all waits during which the worker has other calls.
	maxStall = time.Second
)

// spool buffers the part of a response that the caller has not read yet. The protocol has no per-call flow
// control, so without a buffer one slow caller would hold up all calls of the worker. What does not fit into
// memory goes to a temporary file. If there is no space for that either, the writer waits up to maxStall and
// then evicts the spool with the most unread bytes.
type spool struct {
	space              *spoolSpace
	function           string // for the log
	readable, writable notify.Signal
	stalled            time.Duration // how long the writer has kept other calls waiting; used only by the writer

	mu                      sync.Mutex
	memory                  bytes.Buffer // precedes the bytes in file
	file                    *os.File
	readOffset, writeOffset int64 // offsets in the file
	endErr                  error // returned after the last byte; nil while more bytes may come
	dropErr                 error // returned instead of any bytes; nil unless discarded
}

// write appends p, waiting for space if necessary, unless ctx is canceled first. hasOtherCalls reports
// whether that wait holds up other calls.
func (s *spool) write(ctx context.Context, p []byte, hasOtherCalls func() bool) {
	var waited time.Duration
	for noSpace := s.tryWrite(p); noSpace != nil; noSpace = s.tryWrite(p) {
		remaining := maxStall - waited
		if hasOtherCalls() {
			remaining = min(remaining, maxStall-s.stalled)
		}
		if remaining <= 0 {
			s.space.evictLargest(s, noSpace)
			continue
		}
		began := time.Now()
		select {
		case <-s.writable:
		case <-time.After(remaining):
		case <-ctx.Done():
			s.closeWithError(errDisconnected)
			return
		}
		elapsed := time.Since(began)
		waited += elapsed
		if hasOtherCalls() {
			s.stalled += elapsed
		}
	}
	s.readable.Send()
}

// tryWrite appends p without blocking, or returns why there is no space for it.
func (s *spool) tryWrite(p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.dropErr != nil || s.endErr != nil:
		return nil
	case s.writeOffset == 0 && s.memory.Len()+len(p) <= spoolMemoryBytes:
		s.memory.Write(p)
		return nil
	}
	size := int64(len(p))
	if !addUpTo(&s.space.used, size, maxSpoolBytes) {
		return errors.New("temporary files have reached this edge's limit of 1 GiB")
	}
	if err := s.writeToFile(p); err != nil {
		s.space.used.Add(-size)
		return err
	}
	s.writeOffset += size
	return nil
}

func (s *spool) writeToFile(p []byte) (err error) {
	if s.file == nil {
		s.file, err = os.CreateTemp("", "slimfaas-answer-")
		if err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // the file remains usable while it is open
		s.space.files.Store(s, nil)
	}
	_, err = s.file.WriteAt(p, s.writeOffset)
	return err
}

// closeWithError sets the error that the reader gets after the last byte. Only the first call has an effect.
func (s *spool) closeWithError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endErr == nil {
		s.endErr = err
	}
	s.readable.Send()
}

// discard frees the buffered bytes and ignores later writes. The reader gets reason, even if the response was
// complete.
func (s *spool) discard(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropErr, s.endErr, s.memory = reason, reason, bytes.Buffer{}
	s.closeFile()
	s.writable.Send()
	s.readable.Send()
}

func (s *spool) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // its content is no longer needed
		s.space.used.Add(-s.writeOffset)
		s.space.files.Delete(s)
		s.file, s.readOffset, s.writeOffset = nil, 0, 0
	}
}

// unread returns the number of buffered bytes, and the error that follows them, which is nil while more may
// come.
func (s *spool) unread() (n int64, endErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.memory.Len()) + s.writeOffset - s.readOffset, s.endErr
}

// read reads the next bytes, waiting at most timeout for them.
func (s *spool) read(p []byte, timeout time.Duration) (int, error) {
	var expired <-chan time.Time
	for {
		if n, err := s.tryRead(p); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if expired == nil {
			expired = time.After(timeout)
		}
		select {
		case <-s.readable:
		case <-expired:
			return 0, fmt.Errorf("worker sent nothing for %s: %w", timeout, os.ErrDeadlineExceeded)
		}
	}
}

func (s *spool) tryRead(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.writable.Send()
	switch {
	case s.dropErr != nil:
		return 0, s.dropErr
	case s.memory.Len() > 0:
		n, _ = s.memory.Read(p) // cannot fail on a non-empty buffer
		return n, nil
	case s.readOffset == s.writeOffset:
		return 0, s.endErr
	}
	n, err = s.file.ReadAt(p[:min(int64(len(p)), s.writeOffset-s.readOffset)], s.readOffset)
	if err != nil {
		return 0, fmt.Errorf("reading a response from its temporary file: %w", err)
	}
	s.readOffset += int64(n)
	if s.readOffset == s.writeOffset {
		s.closeFile()
	}
	return n, nil
}
