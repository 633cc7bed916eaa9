package stored

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// clockOffset is how far ahead the clock is set for the programs that write a test fixture. All timestamps in
// the fixture then lie in the future, so nothing in it expires for 50 years, although idempotency keys last
// only a day, and results and job runs a week.
const clockOffset = 50 * 365 * 24 * time.Hour

// copyWithClockOffset copies the binaries in binDir to a new directory and patches the copies so that their
// clocks are ahead by offset. Go's time.Now adds a constant to the system's seconds, and that constant occurs
// exactly once in its code.
func copyWithClockOffset(t *testing.T, binDir string, offset time.Duration) (dir string) {
	t.Helper()
	dir = t.TempDir()
	// Seconds from the year 1885 to 1970: see wallToInternal and unixToInternal in Go's package time.
	const epochOffset = uint32(2_682_288_000)
	originalConstant := binary.LittleEndian.AppendUint32(nil, epochOffset)
	patchedConstant := binary.LittleEndian.AppendUint32(nil, epochOffset+uint32(offset/time.Second))
	for _, name := range []string{"local", "queue", "edge", "scaler"} {
		executable, err := os.ReadFile(filepath.Join(binDir, name))
		if err != nil {
			t.Fatal(err)
		}
		code := codeOfTimeNow(t, executable)
		if n := bytes.Count(code, originalConstant); n != 1 {
			t.Fatalf("%s has the constant of its clock %d times, not once: "+
				"look at time.Now of the Go release that built it, for amd64", name, n)
		}
		copy(code[bytes.Index(code, originalConstant):], patchedConstant)
		if err := os.WriteFile(filepath.Join(dir, name), executable, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// codeOfTimeNow returns the part of an ELF executable that holds the machine code of time.Now.
func codeOfTimeNow(t *testing.T, executable []byte) []byte {
	t.Helper()
	file, err := elf.NewFile(bytes.NewReader(executable))
	if err != nil {
		t.Fatal(err)
	}
	lineTable, err := file.Section(".gopclntab").Data()
	if err != nil {
		t.Fatal(err)
	}
	text := file.Section(".text")
	symbols, err := gosym.NewTable(nil, gosym.NewLineTable(lineTable, text.Addr))
	if err != nil {
		t.Fatal(err)
	}
	now := symbols.LookupFunc("time.Now")
	if now == nil {
		t.Fatal("the executable has no function time.Now")
	}
	return executable[text.Offset:][now.Entry-text.Addr : now.End-text.Addr]
}
