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

// A response arrives complete and in order, whether it is buffered in a file or the writer has to wait for
// the reader.
func TestSpoolPreservesBodyAndFreesDiskSpace(t *testing.T) {
	body := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	for _, c := range []struct {
		name, dir string
		used      int64
	}{{"temp file", "", 0}, {"no temp dir", "missing", 0}, {"nearly full", "", maxSpoolBytes - 100_000}} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("TMPDIR", filepath.Join(t.TempDir(), c.dir))
			space := &spoolSpace{}
			disk := &space.used
			disk.Store(c.used)
			s, written := space.newSpool(), make(chan struct{})
			go func() {
				defer close(written)
				for p := range slices.Chunk(body, chunkSize-1) {
					s.write(t.Context(), p, noOtherCalls)
				}
				s.closeWithError(io.EOF)
			}()
			if c.name == "temp file" {
				<-written // no reader is needed
			}
			if got, err := io.ReadAll(spoolReader{s}); err != nil || !bytes.Equal(got, body) || disk.Load() != c.used {
				t.Errorf("%d bytes, %v, and %d bytes stay on disk", len(got), err, disk.Load()-c.used)
			}
		})
	}
	space := &spoolSpace{}
	s, disk := space.newSpool(), &space.used
	if _, err := s.read(make([]byte, 1), time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read from an empty spool: got %v, want a timeout", err)
	}
	s.write(t.Context(), body, noOtherCalls)
	s.discard(errAborted)
	if disk.Load() != 0 {
		t.Errorf("%d bytes remain on disk after discard", disk.Load())
	}
}

func TestFullSpoolEvictsLargestResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		space := &spoolSpace{log: slog.New(slog.NewTextHandler(&log, nil))}
		const usedByOthers = maxSpoolBytes - 3<<20
		space.used.Store(usedByOthers)
		small, large, late := space.newSpool(), space.newSpool(), space.newSpool()
		large.function = "reports"
		writeResponse(t, small, 1<<20, withOtherCalls)
		writeResponse(t, large, 2<<20, withOtherCalls)
		began := time.Now()
		writeResponse(t, late, 1<<20, withOtherCalls)
		if took := time.Since(began); took > maxStall {
			t.Errorf("the worker's connection was not read for %v", took)
		}
		// The evicted response was complete, and must not look like an empty one.
		if _, endErr := large.unread(); !errors.Is(endErr, errSlowCaller) {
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
		if space.used.Load() != usedByOthers || !strings.Contains(log.String(), "fn=reports") {
			t.Errorf("%d bytes stay on disk, and the log has %q", space.used.Load()-usedByOthers, log.String())
		}
	})
}

// Without temporary files, a caller that reads steadily may slow down its own call, but not other calls.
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
			began := time.Now()
			writeResponse(t, s, 4<<20, hasOtherCalls)
			took, err := time.Since(began), <-result
			if hasOtherCalls() && (took > maxStall || !errors.Is(err, errSlowCaller)) ||
				!hasOtherCalls() && !errors.Is(err, io.EOF) {
				t.Errorf("with other calls: %t; writing took %v, and the caller got %v", hasOtherCalls(), took, err)
			}
		})
	}
}
