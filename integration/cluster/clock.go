package cluster

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"
)

// WithShiftedClock returns the path of a copy of program whose wall clock is ahead by shift, in whole
// seconds. The system clock is not changed: Go's time.Now adds a constant to the system's seconds, and that
// constant is patched in the copy.
func WithShiftedClock(t testing.TB, program string, shift time.Duration) string {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("the constant of time.Now can be replaced only in programs for amd64")
	}
	const secondsFrom1885To1970 = 2_682_288_000 // wallToInternal and unixToInternal in package time
	original := binary.LittleEndian.AppendUint32(nil, secondsFrom1885To1970)
	shifted := binary.LittleEndian.AppendUint32(nil, uint32(secondsFrom1885To1970+shift/time.Second))
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(content, original); n != 1 {
		t.Fatalf("%s contains the constant of time.Now %d times, want once", program, n)
	}
	path := filepath.Join(t.TempDir(), filepath.Base(program))
	err = os.WriteFile(path, bytes.Replace(content, original, shifted, 1), 0o700)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
