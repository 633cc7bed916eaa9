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

// CopyLog copies the last lineCount lines of the log of the process called name to w. If keepFollowing is not
// nil, it then keeps copying new output until keepFollowing returns false or ctx is done.
func (m *Manager) CopyLog(
	ctx context.Context, w io.Writer, name string, lineCount int, keepFollowing func() bool,
) error {
	path := filepath.Join(m.opts.LogDir, name+".log")
	file, err := os.Open(path)
	switch {
	// If Output is set, all process output goes to that writer instead of to log files.
	case m.opts.Output != nil || errors.Is(err, fs.ErrNotExist):
		return ErrNoLog
	case err != nil:
		return fmt.Errorf("opening a log: %w", err)
	}
	defer func() { file.Close() }()
	if err := seekLastLines(file, lineCount); err != nil {
		return fmt.Errorf("finding the last lines of a log: %w", err)
	}
	ticker := time.NewTicker(followInterval)
	defer ticker.Stop()
	for {
		following := keepFollowing != nil && keepFollowing() // checked before reading, so that the final output is not missed
		newFile, err := openIfRotated(file, path)
		if err != nil {
			return err
		}
		if _, err := io.Copy(w, file); err != nil {
			return fmt.Errorf("sending a log: %w", err)
		}
		if newFile != nil { // the log was rotated, so the old file is complete
			file.Close()
			file = newFile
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
	newFile, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return newFile, err
}

// seekLastLines seeks to the start of the last lineCount lines of file, but at most 1 MiB back from its end.
func seekLastLines(file *os.File, lineCount int) error {
	const maxBytes = 1 << 20
	fileSize, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	tailOffset := max(0, fileSize-maxBytes)
	tail := make([]byte, fileSize-tailOffset)
	if _, err := file.ReadAt(tail, tailOffset); err != nil && err != io.EOF {
		return err
	}
	lineStart := len(tail)
	for ; lineCount > 0 && lineStart > 0; lineCount-- {
		lineStart = bytes.LastIndexByte(tail[:lineStart-1], '\n') + 1
	}
	_, err = file.Seek(tailOffset+int64(lineStart), io.SeekStart)
	return err
}
