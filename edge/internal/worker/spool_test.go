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

func alone() bool  { return false }
func shared() bool { return true }

// fill writes a whole response of this size.
func fill(t *testing.T, s *spool, size int, others func() bool) {
	t.Helper()
	for p := range slices.Chunk(make([]byte, size), piece) {
		s.write(t.Context(), p, others)
	}
	s.end(io.EOF)
}

func TestFullSpoolEvictsTheLargestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		space := &spoolSpace{log: slog.New(slog.NewTextHandler(&log, nil))}
		const elsewhere = spoolBytes - 3<<20
		space.used.Store(elsewhere)
		small, large, late := space.newSpool(), space.newSpool(), space.newSpool()
		large.function = "reports"
		fill(t, small, 1<<20, shared)
		fill(t, large, 2<<20, shared)
		began := time.Now()
		fill(t, late, 1<<20, shared)
		if took := time.Since(began); took > maxStall {
			t.Errorf("the worker's connection was not read for %v", took)
		}
		// The evicted response was complete, and must not look like an empty one.
		if _, ended := large.unread(); !errors.Is(ended, errSlowCaller) {
			t.Errorf("the largest response ends with %v", ended)
		}
		if _, err := io.ReadAll(spoolReader{large}); !errors.Is(err, errSlowCaller) {
			t.Errorf("its caller reads %v", err)
		}
		for _, s := range []*spool{small, late} {
			if got, err := io.ReadAll(spoolReader{s}); err != nil || len(got) != 1<<20 {
				t.Errorf("another caller reads %d bytes, %v", len(got), err)
			}
		}
		if space.used.Load() != elsewhere || !strings.Contains(log.String(), "fn=reports") {
			t.Errorf("%d bytes stay on disk, and the log has %q", space.used.Load()-elsewhere, log.String())
		}
	})
}

// Without temporary files, a caller that reads steadily may slow down its own call, but not other calls.
func TestSteadySlowCallerIsEvictedOnlyForOtherCalls(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	for _, others := range []func() bool{alone, shared} {
		synctest.Test(t, func(t *testing.T) {
			s := (&spoolSpace{log: slog.New(slog.DiscardHandler)}).newSpool()
			result := make(chan error)
			go func() {
				var err error
				for err == nil {
					time.Sleep(100 * time.Millisecond)
					_, err = s.read(make([]byte, piece), time.Minute)
				}
				result <- err
			}()
			began := time.Now()
			fill(t, s, 4<<20, others)
			took, err := time.Since(began), <-result
			if others() && (took > maxStall || !errors.Is(err, errSlowCaller)) || !others() && !errors.Is(err, io.EOF) {
				t.Errorf("with other calls: %t; writing took %v, and the caller got %v", others(), took, err)
			}
		})
	}
}
