package worker

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestNamesRestrictEachKeyHolder(t *testing.T) {
	names, err := ParseNames([]string{"partner=Billing", " partner = reports-* ", "all=*"})
	if err != nil {
		t.Fatal(err)
	}
	for c, want := range map[[2]string]bool{
		{"partner", "billing"}: true, {"partner", "billing2"}: false, {"partner", "reports-a"}: true,
		{"partner", "reports"}: false, {"all", "a"}: true, {"other", "billing"}: false,
	} {
		if refusal := names.checkAllowed(c[0], c[1]); (refusal == "") != want {
			t.Errorf("%q: %q", c, refusal)
		}
	}
	for _, invalid := range []string{"billing", "=billing", "partner=", "partner=*-reports", "partner=a b"} {
		if _, err := ParseNames([]string{invalid}); err == nil {
			t.Errorf("ParseNames accepted %q", invalid)
		}
	}
}

func TestPingSchedule(t *testing.T) {
	for busy, want := range map[bool][]int{false: {15, 18}, true: {1, 4, 7, 10, 13, 16, 19}} {
		var p pingTracker
		var pinged []int
		var unanswered time.Duration
		at := func(second int) time.Time { return time.Unix(int64(1000+second), 0) }
		for second := range 21 {
			var ping bool
			ping, unanswered = p.tick(at(second), false, busy)
			if ping {
				pinged = append(pinged, second)
			}
		}
		if !slices.Equal(pinged, want) || unanswered != at(20).Sub(at(want[0])) {
			t.Errorf("busy %t: pinged at %v, unanswered for %v", busy, pinged, unanswered)
		}
		if ping, unanswered := p.tick(at(21), true, busy); ping || unanswered != 0 {
			t.Errorf("after a pong: ping %t, %v", ping, unanswered)
		}
	}
}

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
