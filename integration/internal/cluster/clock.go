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

// WithShiftedClock copies a Go binary, patches the copy so that its wall clock is ahead by shift, in whole
// seconds, and returns the copy's path. The system clock is not changed. The patch relies on time.Now
// converting Unix time to Go's internal epoch, the year 1885, by adding a constant: it replaces that constant
// in the machine code.
func WithShiftedClock(t testing.TB, binaryPath string, shift time.Duration) string {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("the constant of time.Now can be replaced only in programs for amd64")
	}
	const secondsFrom1885To1970 = 2_682_288_000 // the constant that time.Now adds; time.Time counts from 1885
	originalConstant := binary.LittleEndian.AppendUint32(nil, secondsFrom1885To1970)
	shiftedConstant := binary.LittleEndian.AppendUint32(nil, uint32(secondsFrom1885To1970+shift/time.Second))
	content, err := os.ReadFile(binaryPath)
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(content, originalConstant); n != 1 {
		t.Fatalf("%s contains the constant of time.Now %d times, want once", binaryPath, n)
	}
	path := filepath.Join(t.TempDir(), filepath.Base(binaryPath))
	err = writeExecutable(path, bytes.Replace(content, originalConstant, shiftedConstant, 1))
	if err != nil {
		t.Fatal(err)
	}
	return path
}
