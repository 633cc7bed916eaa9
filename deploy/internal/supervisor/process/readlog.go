package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

const (
	// followInterval is how often a followed log is checked for new output.
	followInterval = 200 * time.Millisecond
	readChunkBytes = 32 << 10
)

// ErrNoLog is returned by CopyLog if no log file exists for the name.
var ErrNoLog = errors.New("log not found")

// errNoTimeIndex is the error for a log that was written without a time index.
const errNoTimeIndex = logquery.UnsupportedError("this log was written by an older version and has no timestamps; " +
	"restart SlimFaas and the function, or omit --since and --timestamps")

// CopyLog is like CopyLogFile, for the log of the process called name. It tells a logquery.RunStartsWriter where
// the last runs begin.
func (m *Manager) CopyLog(
	ctx context.Context, w io.Writer, name string, options logquery.Options, hasEnded func() bool,
) error {
	if m.opts.Output != nil { // all process output goes to that writer instead of to log files
		return ErrNoLog
	}
	m.mu.Lock()
	runs := m.runIndexes[name]
	m.mu.Unlock()
	return copyLog(ctx, w, filepath.Join(m.opts.LogDir, name+".log"), runs, options, hasEnded)
}

// CopyLogFile copies the lines that options selects from the log at path to w. With options.Follow, it then
// keeps copying new output until ctx is done, or until hasEnded, if not nil, returns true.
func CopyLogFile(ctx context.Context, w io.Writer, path string, options logquery.Options, hasEnded func() bool) error {
	return copyLog(ctx, w, path, nil, options, hasEnded)
}

// copyLog implements CopyLog and CopyLogFile. runs may be nil.
func copyLog(
	ctx context.Context, w io.Writer, path string, runs *runIndex, options logquery.Options, hasEnded func() bool,
) error {
	log, err := openLogReader(path, options.NeedsTimes())
	if err != nil {
		return err
	}
	defer func() { log.close() }()
	log.offset, err = findLastLines(log.file, options.TailLines)
	if err != nil {
		return fmt.Errorf("finding the last lines of a log: %w", err)
	}
	if runs != nil && !options.NeedsTimes() { // the time filter would shift the offsets
		logquery.ReportRunStarts(w, runs.startsFrom(log.offset))
	}
	filter := &timeFilter{options: options}
	ticker := time.NewTicker(followInterval)
	defer ticker.Stop()
	for {
		// Both conditions are checked before reading, so that the final output is not missed.
		isFollowing := options.Follow && (hasEnded == nil || !hasEnded())
		wasRotated := isRotated(log.file, path)
		if err := log.copyToEnd(w, filter); err != nil {
			return fmt.Errorf("sending a log: %w", err)
		}
		if wasRotated {
			next, err := openLogReader(path, options.NeedsTimes())
			if err == nil {
				log.close()
				log = next
				continue
			}
			if !errors.Is(err, ErrNoLog) { // ErrNoLog: rotation is in progress, or the directory was emptied
				return err
			}
		}
		if !isFollowing {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

// logReader reads one log file.
type logReader struct {
	file   *os.File
	index  *timeIndex // nil if times are not needed
	offset int64      // of the next byte to read
}

// openLogReader opens the log at path and, with needsTimes, the index that belongs to it.
func openLogReader(path string, needsTimes bool) (*logReader, error) {
	for {
		file, err := os.Open(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil, ErrNoLog
		case err != nil:
			return nil, fmt.Errorf("opening a log: %w", err)
		case !needsTimes:
			return &logReader{file: file}, nil
		}
		index, err := openTimeIndex(path, os.O_RDONLY)
		log := &logReader{file: file, index: index}
		// An index is created before its log and removed after it, so the two match unless the log has moved.
		wasRotated := isRotated(file, path)
		if err == nil && !wasRotated {
			return log, nil
		}
		log.close()
		switch {
		case wasRotated:
		case errors.Is(err, fs.ErrNotExist):
			return nil, errNoTimeIndex
		default:
			return nil, fmt.Errorf("opening a log's time index: %w", err)
		}
	}
}

func (r *logReader) close() {
	r.file.Close()
	if r.index != nil {
		r.index.file.Close()
	}
}

// copyToEnd copies what has not been read yet to w, through filter if the reader has an index.
func (r *logReader) copyToEnd(w io.Writer, filter *timeFilter) error {
	if info, err := r.file.Stat(); err == nil && info.Size() < r.offset { // the file was truncated
		r.offset = 0
	}
	buf := make([]byte, readChunkBytes)
	for {
		n, err := r.file.ReadAt(buf, r.offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			return nil
		}
		text := buf[:n]
		if r.index != nil {
			text, err = filter.apply(text, r.offset, r.index)
			if err != nil {
				return err
			}
		}
		r.offset += int64(n)
		if len(text) == 0 {
			continue
		}
		if _, err := w.Write(text); err != nil {
			return err
		}
	}
}

// isRotated reports whether path no longer refers to file.
func isRotated(file *os.File, path string) bool {
	current, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	opened, err := file.Stat()
	return err == nil && !os.SameFile(opened, current)
}

// findLastLines returns the offset at which the last lineCount lines of file start.
func findLastLines(file *os.File, lineCount int) (int64, error) {
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil || lineCount == 0 {
		return size, err
	}
	buf := make([]byte, readChunkBytes)
	for end := size - 1; end > 0; { // a newline in the last byte starts no line
		start := max(0, end-readChunkBytes)
		chunk := buf[:end-start]
		if _, err := file.ReadAt(chunk, start); err != nil {
			return 0, err
		}
		for i, c := range slices.Backward(chunk) {
			if c != '\n' {
				continue
			}
			lineCount--
			if lineCount == 0 {
				return start + int64(i) + 1, nil
			}
		}
		end = start
	}
	return 0, nil
}
