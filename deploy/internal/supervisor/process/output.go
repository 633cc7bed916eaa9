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

// Logs rotate at this size, and this many are kept in all: name.log, name.log.1, name.log.2.
const (
	logBytes = 10 << 20
	logFiles = 3
)

// keepOutput copies what a process prints into its log until the pipe ends, or a little after the process did.
func (h *Host) keepOutput(p *Process, read *os.File, remember int) {
	defer close(p.printed)
	defer read.Close()
	if h.opts.Output != nil {
		h.passOn(p, read)
		return
	}
	log := h.openLog(p.Name)
	defer h.closeLog(log)
	log.note("started, pid %d", p.PID)
	p.last.keep(remember)
	h.untilEnded(p, read, func() {
		_, _ = io.Copy(io.MultiWriter(log, &p.last), read) // a full disk must not stop a process
	})
	<-p.done
	if p.killed != "" {
		log.note("%s", p.killed)
	}
	log.note("%s", p.Ended())
}

// untilEnded runs take, which reads a pipe to its end. A little after the process has ended, so has the pipe.
func (h *Host) untilEnded(p *Process, read *os.File, take func()) {
	stop := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-p.done:
			_ = read.SetReadDeadline(time.Now().Add(drainLog))
		case <-stop:
		}
	})
	take()
	close(stop)
	watch.Wait()
}

// longestLine is how much of a line is kept together in Options.Output.
const longestLine = 64 << 10

// passOn copies each line into Options.Output and says whose it is: {"process":"edge-0",… where the line is JSON, else edge-0: before it.
func (h *Host) passOn(p *Process, read *os.File) {
	h.untilEnded(p, read, func() {
		lines := bufio.NewReaderSize(read, longestLine)
		for {
			line, err := lines.ReadSlice('\n')
			if len(line) > 0 {
				_, _ = h.opts.Output.Write(named(p.Name, line)) // an output that nobody takes must not stop a process
			}
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				return
			}
		}
	})
}

func named(process string, line []byte) []byte {
	line = bytes.TrimSuffix(line, []byte("\n"))
	if rest, isJSON := bytes.CutPrefix(line, []byte(`{"`)); isJSON {
		return fmt.Appendf(nil, "{%q:%q,\"%s\n", "process", process, rest)
	}
	return fmt.Appendf(nil, "%s: %s\n", process, line)
}

// tail keeps the last bytes that are written to it.
type tail struct {
	mu   sync.Mutex // guards what follows
	most int
	kept []byte
}

func (t *tail) keep(most int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.most = most
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kept = append(t.kept, b[max(0, len(b)-t.most):]...)
	if over := len(t.kept) - t.most; over > 0 {
		t.kept = t.kept[:copy(t.kept, t.kept[over:])]
	}
	return len(b), nil
}

func (t *tail) now() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Clone(t.kept)
}

// logFile is the log of one name; successive processes of that name share it.
type logFile struct {
	path  string
	users int // guarded by Host.mu

	mu   sync.Mutex
	file *os.File
	size int64
}

func (h *Host) openLog(name string) *logFile {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.logs[name]
	if l == nil {
		l = &logFile{path: filepath.Join(h.opts.LogDir, name+".log")}
		h.logs[name] = l
	}
	l.users++
	return l
}

func (h *Host) closeLog(l *logFile) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l.users--
	if l.users > 0 {
		return
	}
	for name, have := range h.logs {
		if have == l {
			delete(h.logs, name)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		l.file.Close()
		l.file = nil
	}
}

// RemoveLog removes the log of a name whose processes have ended.
func (h *Host) RemoveLog(name string) {
	path := filepath.Join(h.opts.LogDir, name+".log")
	for _, file := range append([]string{path}, rotated(path)...) {
		if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
			h.opts.Log.Warn("a log could not be removed", "err", err)
		}
	}
}

// rotated are the files that a log may have beside its own, the youngest first.
func rotated(path string) []string {
	files := make([]string, logFiles-1)
	for i := range files {
		files[i] = fmt.Sprintf("%s.%d", path, i+1)
	}
	return files
}

// Write never fails: output that cannot be kept is dropped, the process goes on.
func (l *logFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil && l.size+int64(len(b)) > logBytes {
		l.rotate()
	}
	if l.file == nil {
		l.open()
	}
	if l.file != nil {
		n, _ := l.file.Write(b)
		l.size += int64(n)
	}
	return len(b), nil
}

func (l *logFile) note(format string, args ...any) {
	line := fmt.Sprintf("--- %s %s\n", time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), fmt.Sprintf(format, args...))
	_, _ = l.Write([]byte(line))
}

func (l *logFile) open() {
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return
	}
	l.file, l.size = f, info.Size()
}

func (l *logFile) rotate() {
	l.file.Close()
	l.file = nil
	files := append([]string{l.path}, rotated(l.path)...)
	for i := len(files) - 1; i > 0; i-- {
		_ = os.Rename(files[i-1], files[i]) // one that is not there yet is no error
	}
}
