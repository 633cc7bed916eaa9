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

// followInterval is how often a followed log is checked for new output.
const followInterval = 200 * time.Millisecond

// ErrNoLog is returned by CopyLog if no log file exists for the name.
var ErrNoLog = errors.New("there is no log of it")

// CopyLog copies the last lines of the named log to w. If follow is not nil, it then keeps copying new output
// until follow returns false or ctx is done.
func (h *Host) CopyLog(ctx context.Context, w io.Writer, name string, lines int, follow func() bool) error {
	path := filepath.Join(h.opts.LogDir, name+".log")
	file, err := os.Open(path)
	switch {
	case h.opts.Output != nil || errors.Is(err, fs.ErrNotExist):
		return ErrNoLog
	case err != nil:
		return fmt.Errorf("opening a log: %w", err)
	}
	defer func() { file.Close() }()
	if err := seekLastLines(file, lines); err != nil {
		return fmt.Errorf("finding the last lines of a log: %w", err)
	}
	ticker := time.NewTicker(followInterval)
	defer ticker.Stop()
	for {
		following := follow != nil && follow() // checked before reading, so that the final output is not missed
		next, err := openIfRotated(file, path)
		if err != nil {
			return err
		}
		if _, err := io.Copy(w, file); err != nil {
			return fmt.Errorf("sending a log: %w", err)
		}
		if next != nil { // the log was rotated, so the old file is complete
			file.Close()
			file = next
			continue
		}
		if !following {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// openIfRotated opens path if it no longer refers to file. Otherwise it returns nil.
func openIfRotated(file *os.File, path string) (*os.File, error) {
	current, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) { // rotation is in progress, or the directory was emptied
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("checking a log for rotation: %w", err)
	}
	if old, err := file.Stat(); err != nil || os.SameFile(old, current) {
		return nil, err
	}
	next, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return next, err
}

// seekLastLines seeks to the start of the last lines of file, but at most 1 MiB back from its end.
func seekLastLines(file *os.File, lines int) error {
	const maxBytes = 1 << 20
	end, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	from := max(0, end-maxBytes)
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
