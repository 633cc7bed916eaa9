package up

import (
	"bufio"
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/filewatch"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// logPollInterval is the pause between checks of a log for new output, where no watcher reports it.
const logPollInterval = 200 * time.Millisecond

// lifecycleLinePattern matches the lines that the supervisor adds to a process's log when that process starts or exits.
var lifecycleLinePattern = lazyregexp.MustCompile(`^--- \d{4}-\d\d-\d\dT[\d:.]+Z `)

// logSizes returns the sizes of the logs in dir, by file name. Following starts at these offsets, to skip the
// output from earlier runs of `slimfaas up`.
func logSizes(dir string) map[string]int64 {
	sizes := map[string]int64{}
	entries, _ := os.ReadDir(dir) // a new stack has none
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			sizes[entry.Name()] = info.Size()
		}
	}
	return sizes
}

// followLog calls onLine for each line of a log after offset, except those that match lifecycleLinePattern.
// Once ctx is done, it reads to the end and returns. The log need not exist yet, and may be rotated.
// It reads again at each signal of changed, or polls if that is nil or closed.
func followLog(ctx context.Context, path string, offset int64, changed notify.Signal, onLine func(string)) {
	var file *os.File
	var lines *bufio.Reader
	defer func() { file.Close() }()
	partialLine := ""
	for {
		isFinalPass := ctx.Err() != nil // checked before reading, so that no output is missed
		if file == nil {
			if opened, err := os.Open(path); err == nil {
				_, _ = opened.Seek(offset, io.SeekStart) // cannot fail for a regular file
				file, lines, offset = opened, bufio.NewReader(opened), 0
			}
		}
		replaced := file != nil && isReplaced(file, path)
		for file != nil {
			text, err := lines.ReadString('\n')
			partialLine += text
			if err != nil {
				break
			}
			if !lifecycleLinePattern.MatchString(partialLine) {
				onLine(strings.TrimRight(partialLine, "\r\n"))
			}
			partialLine = ""
		}
		if replaced {
			file.Close()
			file = nil
			continue
		}
		if isFinalPass {
			if partialLine != "" && !lifecycleLinePattern.MatchString(partialLine) {
				onLine(partialLine)
			}
			return
		}
		if changed == nil {
			notify.Sleep(ctx, logPollInterval)
			continue
		}
		select {
		case _, isOpen := <-changed:
			if !isOpen {
				changed = nil
			}
		case <-ctx.Done():
		}
	}
}

// isReplaced reports whether path now refers to another file, as after a rotation.
func isReplaced(file *os.File, path string) bool {
	current, err := os.Stat(path)
	if err != nil {
		return false
	}
	old, err := file.Stat()
	return err == nil && !os.SameFile(old, current)
}

// logPath returns the log file of a function's replica or of a helper process. stateDir is the directory in which the
// stack keeps its data and logs.
func logPath(stateDir, name string) string { return filepath.Join(stateDir, "logs", name+".log") }

// logFollower follows logs of a stack from the moment it is created until it is closed.
type logFollower struct {
	stateDir        string
	startOffsets    map[string]int64 // by file name: the size of each log when the logFollower was created
	watcher         *filewatch.LogWatcher
	cancelFollowers func()
	// startFollowing runs followLog in a new goroutine, until stop or cancelFollowers is called.
	startFollowing func(path string, offset int64, onLine func(string)) (stop func())
	goroutines     sync.WaitGroup

	mu         sync.Mutex // guards stopByPath and startOffsets
	stopByPath map[string]func()
}

// newLogFollower returns a follower that outlives ctx: applications still print while they shut down.
func newLogFollower(ctx context.Context, stateDir string) *logFollower {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	f := &logFollower{stateDir: stateDir, startOffsets: logSizes(filepath.Join(stateDir, "logs")), cancelFollowers: stop}
	f.stopByPath = map[string]func(){}
	f.watcher = filewatch.NewLogWatcher(filepath.Join(stateDir, "logs"))
	f.startFollowing = func(path string, offset int64, onLine func(string)) func() {
		ctx, stop := context.WithCancel(ctx)
		changed := f.watcher.Subscribe(filepath.Base(path))
		f.goroutines.Go(func() { followLog(ctx, path, offset, changed, onLine) })
		return stop
	}
	return f
}

// follow calls onLine for each new line of the named log. It does nothing if the log is followed already.
func (f *logFollower) follow(name string, onLine func(string)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if path := logPath(f.stateDir, name); f.stopByPath[path] == nil {
		f.stopByPath[path] = f.startFollowing(path, f.startOffsets[filepath.Base(path)], onLine)
	}
}

// unfollowFunction delivers the remaining lines of a function's replicas, and stops following them.
func (f *logFollower) unfollowFunction(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	pattern := regexp.MustCompile(`^fn-` + regexp.QuoteMeta(name) + `-\d+\.log$`)
	sizes := logSizes(filepath.Join(f.stateDir, "logs"))
	for path, stop := range f.stopByPath {
		if file := filepath.Base(path); pattern.MatchString(file) {
			stop()
			delete(f.stopByPath, path)
			f.startOffsets[file] = sizes[file]
		}
	}
}

// rewind makes follow start at the beginning of the named logs, which have been replaced.
func (f *logFollower) rewind(names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		delete(f.startOffsets, name+".log")
	}
}

// paths lists the followed logs.
func (f *logFollower) paths() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.stopByPath))
}

// close delivers the remaining lines and stops.
func (f *logFollower) close() {
	f.cancelFollowers()
	f.goroutines.Wait()
	f.watcher.Close()
}
