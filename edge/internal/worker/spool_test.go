package worker

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// noOtherCalls and withOtherCalls tell spool.write whether the worker has other calls that a wait would hold
// up.
func noOtherCalls() bool   { return false }
func withOtherCalls() bool { return true }

// writeResponse writes a complete response of size bytes to s.
func writeResponse(t *testing.T, s *spool, size int, hasOtherCalls func() bool) {
	t.Helper()
	for p := range slices.Chunk(make([]byte, size), chunkSize) {
		s.write(t.Context(), p, hasOtherCalls)
	}
	s.closeWithError(io.EOF)
}

// spoolReader adapts a spool to io.Reader.
type spoolReader struct{ *spool }

func (s spoolReader) Read(p []byte) (int, error) { return s.read(p, time.Minute) }

// A spool buffers a worker's response until the caller reads it. The response arrives complete and in order,
// whether it is buffered in a file or the writer has to wait for the reader.
func TestSpoolPreservesBodyAndFreesDiskSpace(t *testing.T) {
	body := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	for _, c := range []struct {
		name, dir          string
		initiallyUsedBytes int64
	}{{"temp file", "", 0}, {"no temp dir", "missing", 0}, {"disk quota low", "", maxSpoolBytes - 100_000}} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("TMPDIR", filepath.Join(t.TempDir(), c.dir))
			space := &spoolSpace{}
			usedBytes := &space.usedBytes
			usedBytes.Store(c.initiallyUsedBytes)
			s, writerDone := space.newSpool(), make(chan struct{})
			go func() {
				defer close(writerDone)
				for p := range slices.Chunk(body, chunkSize-1) {
					s.write(t.Context(), p, noOtherCalls)
				}
				s.closeWithError(io.EOF)
			}()
			if c.name == "temp file" {
				<-writerDone // no reader is needed
			}
			if got, err := io.ReadAll(spoolReader{s}); err != nil || !bytes.Equal(got, body) ||
				usedBytes.Load() != c.initiallyUsedBytes {
				t.Errorf("%d bytes, %v, and %d bytes stay on disk", len(got), err, usedBytes.Load()-c.initiallyUsedBytes)
			}
		})
	}
	space := &spoolSpace{}
	s, usedBytes := space.newSpool(), &space.usedBytes
	if _, err := s.read(make([]byte, 1), time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read from an empty spool: got %v, want a timeout", err)
	}
	s.write(t.Context(), body, noOtherCalls)
	s.discard(errAborted)
	if usedBytes.Load() != 0 {
		t.Errorf("%d bytes remain on disk after discard", usedBytes.Load())
	}
}

func TestFullSpoolEvictsLargestResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		space := &spoolSpace{log: slog.New(slog.NewTextHandler(&log, nil))}
		const usedByOthers = maxSpoolBytes - 3<<20
		space.usedBytes.Store(usedByOthers)
		small, large, late := space.newSpool(), space.newSpool(), space.newSpool()
		large.functionName = "reports"
		writeResponse(t, small, 1<<20, withOtherCalls)
		writeResponse(t, large, 2<<20, withOtherCalls)
		startedAt := time.Now()
		writeResponse(t, late, 1<<20, withOtherCalls)
		if elapsed := time.Since(startedAt); elapsed > maxStallDuration {
			t.Errorf("the worker's connection was not read for %v", elapsed)
		}
		// The evicted response was complete, and must not look like an empty one.
		if _, endErr := large.unreadBytes(); !errors.Is(endErr, errSlowCaller) {
			t.Errorf("the largest response ends with %v", endErr)
		}
		if _, err := io.ReadAll(spoolReader{large}); !errors.Is(err, errSlowCaller) {
			t.Errorf("its caller reads %v", err)
		}
		for _, s := range []*spool{small, late} {
			if got, err := io.ReadAll(spoolReader{s}); err != nil || len(got) != 1<<20 {
				t.Errorf("another caller reads %d bytes, %v", len(got), err)
			}
		}
		if space.usedBytes.Load() != usedByOthers || !strings.Contains(log.String(), "fn=reports") {
			t.Errorf("%d bytes stay on disk, and the log has %q", space.usedBytes.Load()-usedByOthers, log.String())
		}
	})
}

// Without temporary files, a caller that reads slowly but steadily blocks the worker's connection. That is
// tolerated while the worker has no other calls. Otherwise the caller's response is discarded.
func TestSteadySlowCallerIsEvictedOnlyForOtherCalls(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	for _, hasOtherCalls := range []func() bool{noOtherCalls, withOtherCalls} {
		synctest.Test(t, func(t *testing.T) {
			s := (&spoolSpace{log: slog.New(slog.DiscardHandler)}).newSpool()
			result := make(chan error)
			go func() {
				var err error
				for err == nil {
					time.Sleep(100 * time.Millisecond)
					_, err = s.read(make([]byte, chunkSize), time.Minute)
				}
				result <- err
			}()
			startedAt := time.Now()
			writeResponse(t, s, 4<<20, hasOtherCalls)
			elapsed, err := time.Since(startedAt), <-result
			if hasOtherCalls() && (elapsed > maxStallDuration || !errors.Is(err, errSlowCaller)) ||
				!hasOtherCalls() && !errors.Is(err, io.EOF) {
				t.Errorf("with other calls: %t; writing took %v, and the caller got %v", hasOtherCalls(), elapsed, err)
			}
		})
	}
}
