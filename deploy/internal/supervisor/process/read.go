package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// lookAgain is how often a log is read on while somebody follows it.
const lookAgain = 200 * time.Millisecond

// ErrNoLog says that nothing under a name has printed anything here.
var ErrNoLog = errors.New("there is no log of it")

// CopyLog copies the last lines of the log of a name to w. Where more says that something is still to come, it goes on with that, until more
// says no or ctx ends. nil: it does not go on.
func (h *Host) CopyLog(ctx context.Context, w io.Writer, name string, lines int, more func() bool) error {
	path := filepath.Join(h.opts.LogDir, name+".log")
	file, err := os.Open(path)
	switch {
	case h.opts.Output != nil || errors.Is(err, fs.ErrNotExist):
		return ErrNoLog
	case err != nil:
		return fmt.Errorf("opening a log: %w", err)
	}
	defer func() { file.Close() }()
	if err := seekLines(file, lines); err != nil {
		return fmt.Errorf("finding the last lines of a log: %w", err)
	}
	ticker := time.NewTicker(lookAgain)
	defer ticker.Stop()
	for {
		goOn := more != nil && more() // asked before reading: what was printed until the end is in the file then
		next, err := successor(file, path)
		if err != nil {
			return err
		}
		if _, err := io.Copy(w, file); err != nil {
			return fmt.Errorf("sending a log: %w", err)
		}
		if next != nil { // it was rotated, so nothing is added to the old file any more
			file.Close()
			file = next
			continue
		}
		if !goOn {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// successor is the file that has taken the place of file; nil: none has.
func successor(file *os.File, path string) (*os.File, error) {
	now, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) { // between two files, or the folder was emptied
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("looking at a log: %w", err)
	}
	if old, err := file.Stat(); err != nil || os.SameFile(old, now) {
		return nil, err
	}
	next, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return next, err
}

// seekLines moves to where the last lines begin, but no further back than a mebibyte.
func seekLines(file *os.File, lines int) error {
	const most = 1 << 20
	end, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	from := max(0, end-most)
	tail := make([]byte, end-from)
	if _, err := file.ReadAt(tail, from); err != nil && err != io.EOF {
		return err
	}
	at := len(tail)
	for ; lines > 0 && at > 0; lines-- {
		at = bytes.LastIndexByte(tail[:at-1], '\n') + 1
	}
	_, err = file.Seek(from+int64(at), io.SeekStart)
	return err
}
