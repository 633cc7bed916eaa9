package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// spoolMemoryBytes is how much of a response is buffered in memory.
	spoolMemoryBytes = 128 << 10
	// maxStallDuration limits how long a full spool may block the reading of a worker's connection. The limit
	// applies to each write, and also to the sum of all waits during which the worker has other calls.
	maxStallDuration = time.Second
)

// spool buffers the part of a response that the caller has not read yet. The worker protocol has no per-call
// flow control, so without a buffer one slow caller would hold up all calls of the worker. What does not fit
// into memory goes to a temporary file. If there is no space for that either, the writer waits up to
// maxStallDuration and then evicts the spool with the most unread bytes.
type spool struct {
	diskSpace          *spoolSpace
	functionName       string        // for the log
	readable, writable notify.Signal // wake a blocked read and a blocked write, respectively
	totalStallDuration time.Duration // how long the writer has kept other calls waiting; used only by the writer

	mu                      sync.Mutex
	memory                  bytes.Buffer // precedes the bytes in file
	file                    *os.File
	readOffset, writeOffset int64 // offsets in the file
	endErr                  error // returned after the last byte; nil while more bytes may come
	discardErr              error // returned instead of any bytes; nil unless discarded
}

// write appends p, waiting for space if necessary, unless ctx is canceled first. hasOtherCalls reports
// whether that wait holds up other calls.
func (s *spool) write(ctx context.Context, p []byte, hasOtherCalls func() bool) {
	var waitedFor time.Duration
	for noSpaceErr := s.tryWrite(p); noSpaceErr != nil; noSpaceErr = s.tryWrite(p) {
		waitLeft := maxStallDuration - waitedFor
		if hasOtherCalls() {
			waitLeft = min(waitLeft, maxStallDuration-s.totalStallDuration)
		}
		if waitLeft <= 0 {
			s.diskSpace.evictLargest(s, noSpaceErr)
			continue
		}
		waitStartedAt := time.Now()
		select {
		case <-s.writable:
		case <-time.After(waitLeft):
		case <-ctx.Done():
			s.closeWithError(errDisconnected)
			return
		}
		elapsed := time.Since(waitStartedAt)
		waitedFor += elapsed
		if hasOtherCalls() {
			s.totalStallDuration += elapsed
		}
	}
	s.readable.Send()
}

// tryWrite appends p without blocking, or returns why there is no space for it.
func (s *spool) tryWrite(p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.discardErr != nil || s.endErr != nil:
		return nil
	case s.writeOffset == 0 && s.memory.Len()+len(p) <= spoolMemoryBytes:
		s.memory.Write(p)
		return nil
	}
	size := int64(len(p))
	if !tryAddWithinLimit(&s.diskSpace.usedBytes, size, maxSpoolBytes) {
		return errors.New("temporary files have reached this edge's limit of 1 GiB")
	}
	if err := s.writeToFile(p); err != nil {
		s.diskSpace.usedBytes.Add(-size)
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
		s.diskSpace.spoolsWithFile.Store(s, nil)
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
	s.discardErr = reason
	s.endErr = reason
	s.memory = bytes.Buffer{}
	s.closeFile()
	s.writable.Send()
	s.readable.Send()
}

func (s *spool) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // its content is no longer needed
		s.diskSpace.usedBytes.Add(-s.writeOffset)
		s.diskSpace.spoolsWithFile.Delete(s)
		s.file = nil
		s.readOffset = 0
		s.writeOffset = 0
	}
}

// unreadBytes returns the number of buffered bytes, and the error that follows them, which is nil while more may
// come.
func (s *spool) unreadBytes() (n int64, endErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.memory.Len()) + s.writeOffset - s.readOffset, s.endErr
}

// read reads the next bytes, waiting at most timeout for them.
func (s *spool) read(p []byte, timeout time.Duration) (int, error) {
	var timeoutC <-chan time.Time
	for {
		if n, err := s.tryRead(p); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if timeoutC == nil {
			timeoutC = time.After(timeout)
		}
		select {
		case <-s.readable:
		case <-timeoutC:
			return 0, fmt.Errorf("worker sent nothing for %s: %w", timeout, os.ErrDeadlineExceeded)
		}
	}
}

// tryRead reads buffered bytes without blocking. It returns 0 and nil if there are none yet but more may
// come.
func (s *spool) tryRead(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.writable.Send()
	switch {
	case s.discardErr != nil:
		return 0, s.discardErr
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
