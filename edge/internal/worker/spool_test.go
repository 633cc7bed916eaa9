package worker

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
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
			if hasOtherCalls() && (took > maxStall || !errors.Is(err, errSlowCaller)) || !hasOtherCalls() && !errors.Is(err, io.EOF) {
				t.Errorf("with other calls: %t; writing took %v, and the caller got %v", hasOtherCalls(), took, err)
			}
		})
	}
}
