package process

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// A log is rotated at maxLogBytes. maxLogFiles counts all its files: name.log, name.log.1 and name.log.2.
const (
	maxLogBytes = 10 << 20
	maxLogFiles = 3
)

// captureOutput copies the output of p to its log, and keeps the end of it in p.outputTail. If
// Options.Output is set, the output goes only there. It reads until the pipe is closed, or until shortly
// after p and its descendants have exited.
func (m *Manager) captureOutput(p *Process, pipe *os.File, spec Spec) {
	defer close(p.outputDone)
	defer pipe.Close()
	p.outputTail.setLimit(spec.OutputTailBytes)
	if spec.NoLog {
		m.readUntilExit(p, pipe, func() { _, _ = io.Copy(&p.outputTail, pipe) })
		return
	}
	if m.opts.Output != nil {
		m.forwardOutput(p, pipe)
		return
	}
	log := m.openLog(p.Name)
	defer m.closeLog(log)
	log.runs.recordStart()
	log.writeLifecycleLine("started, pid %d", p.PID)
	m.readUntilExit(p, pipe, func() {
		_, _ = io.Copy(io.MultiWriter(log, &p.outputTail), pipe) // a full disk must not stop a process
	})
	<-p.done
	log.runs.recordEnd(p.wasStopped)
	// killReport is set if SIGKILL had to be sent after the grace period.
	if p.killReport != "" {
		log.writeLifecycleLine("%s", p.killReport)
	}
	switch {
	case p.wasStopped && p.status.Signaled() && p.status.Signal() == p.stopSignal:
		log.writeLifecycleLine("stopped by SlimFaas")
	case p.wasStopped:
		log.writeLifecycleLine("stopped by SlimFaas (%s)", p.ExitDescription())
	default:
		log.writeLifecycleLine("%s", p.ExitDescription())
	}
}

// readUntilExit calls consume, which must read from the pipe until it gets an error. Reads time out shortly
// after p and its descendants have exited.
func (m *Manager) readUntilExit(p *Process, pipe *os.File, consume func()) {
	stop := make(chan struct{})
	var exitWatcher sync.WaitGroup
	exitWatcher.Go(func() {
		select {
		case <-p.done:
			_ = pipe.SetReadDeadline(time.Now().Add(outputDrainTimeout))
		case <-stop:
		}
	})
	consume()
	close(stop)
	exitWatcher.Wait()
}

// maxLineBytes is the length at which lines are split in Options.Output.
const maxLineBytes = 64 << 10

// forwardOutput copies each line of output to Options.Output, labeled with the process name.
func (m *Manager) forwardOutput(p *Process, pipe *os.File) {
	m.readUntilExit(p, pipe, func() {
		lines := bufio.NewReaderSize(pipe, maxLineBytes)
		for {
			line, err := lines.ReadSlice('\n')
			if len(line) > 0 {
				_, _ = m.opts.Output.Write(labelLine(p.Name, line)) // a write error must not stop the process
			}
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				return
			}
		}
	})
}

// labelLine adds the process name to a line: as a "process" field if the line is a JSON object, otherwise as
// a prefix.
func labelLine(process string, line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte("\n"))
	if rest, isJSON := bytes.CutPrefix(line, []byte(`{"`)); isJSON {
		return fmt.Appendf(nil, "{%q:%q,\"%s\n", "process", process, rest)
	}
	return fmt.Appendf(nil, "%s: %s\n", process, line)
}

// tailBuffer is an io.Writer that keeps only the last limit bytes.
type tailBuffer struct {
	mu    sync.Mutex // guards the fields below
	limit int
	buf   []byte
}

func (t *tailBuffer) setLimit(limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = limit
}

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b[max(0, len(b)-t.limit):]...)
	if excess := len(t.buf) - t.limit; excess > 0 {
		t.buf = t.buf[:copy(t.buf, t.buf[excess:])]
	}
	return len(b), nil
}

func (t *tailBuffer) snapshot() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Clone(t.buf)
}

// logFile is a rotated log file. Successive processes with the same name share one.
type logFile struct {
	path     string
	runs     *runIndex
	refCount int // guarded by Manager.mu

	mu    sync.Mutex // guards the fields below
	file  *os.File
	index *timeIndex // open whenever file is
	size  int64
}

// openLog returns the shared log of a process name. The caller must release it with closeLog.
func (m *Manager) openLog(name string) *logFile {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.logs[name]
	if l == nil {
		if m.runIndexes[name] == nil {
			m.runIndexes[name] = &runIndex{}
		}
		l = &logFile{path: filepath.Join(m.opts.LogDir, name+".log"), runs: m.runIndexes[name]}
		m.logs[name] = l
	}
	l.refCount++
	return l
}

// closeLog releases a log, and closes its file if that was the last reference.
func (m *Manager) closeLog(l *logFile) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l.refCount--
	if l.refCount > 0 {
		return
	}
	for name, candidate := range m.logs {
		if candidate == l {
			delete(m.logs, name)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close()
}

// RemoveLog deletes the log files of a process name. No process of that name may be running.
func (m *Manager) RemoveLog(name string) {
	m.mu.Lock()
	delete(m.runIndexes, name)
	m.mu.Unlock()
	path := filepath.Join(m.opts.LogDir, name+".log")
	for _, file := range append([]string{path, path + timeIndexSuffix}, rotatedPaths(path)...) {
		if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
			m.opts.Log.Warn("removing log file failed", "err", err)
		}
	}
}

// rotatedPaths returns the paths of a log's rotated files, newest first.
func rotatedPaths(path string) []string {
	files := make([]string, maxLogFiles-1)
	for i := range files {
		files[i] = fmt.Sprintf("%s.%d", path, i+1)
	}
	return files
}

// Write never fails. Output that cannot be stored is dropped, so that the process keeps running.
func (l *logFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil && max(l.size+int64(len(b)), int64(l.index.recordCount)*timeRecordBytes) > maxLogBytes {
		l.rotate()
	}
	if l.file == nil {
		l.open()
	}
	if l.file != nil && len(b) > 0 {
		if size, err := l.file.Seek(0, io.SeekEnd); err == nil { // a user may have truncated the file
			l.size = size
		}
		l.index.appendRecord(l.size, time.Now())
		n, _ := l.file.Write(b)
		l.runs.recordWrite(l.size, n)
		l.size += int64(n)
	}
	return len(b), nil
}

// writeLifecycleLine adds a timestamped line from the supervisor to the log, such as "started, pid 4711".
func (l *logFile) writeLifecycleLine(format string, args ...any) {
	line := fmt.Sprintf("--- %s %s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), fmt.Sprintf(format, args...))
	_, _ = l.Write([]byte(line))
}

// open opens the file for appending, and its time index. On error l.file stays nil, and the next Write tries
// again.
func (l *logFile) open() {
	index, err := openTimeIndex(l.path, os.O_CREATE|os.O_RDWR)
	if err != nil {
		return
	}
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		index.file.Close()
		return
	}
	l.file = f
	l.index = index
}

func (l *logFile) close() {
	if l.file != nil {
		l.file.Close()
		l.index.file.Close()
		l.file = nil
		l.index = nil
	}
}

func (l *logFile) rotate() {
	l.close()
	files := append([]string{l.path}, rotatedPaths(l.path)...)
	for i := len(files) - 1; i > 0; i-- {
		_ = os.Rename(files[i-1], files[i]) // the file may not exist yet
	}
	_ = os.Remove(l.path + timeIndexSuffix) // if this fails, the next record resets the index
}
