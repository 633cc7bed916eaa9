package up

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// readAgain is the pause between two looks at a log.
const readAgain = 200 * time.Millisecond

// note is a line that the supervisor writes into a log: when a process started and how it ended.
var note = regexp.MustCompile(`^--- \d{4}-\d\d-\d\dT[\d:.]+Z `)

// sizes of the logs in a folder, by name: what is there already was printed before.
func sizes(dir string) map[string]int64 {
	all := map[string]int64{}
	entries, _ := os.ReadDir(dir) // a new stack has none
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			all[entry.Name()] = info.Size()
		}
	}
	return all
}

// follow gives each line that is written to a log behind from, until ctx ends and all is read. The log need not be there yet, and may be rotated.
func follow(ctx context.Context, path string, from int64, line func(string)) {
	var file *os.File
	var lines *bufio.Reader
	defer func() { file.Close() }()
	part := ""
	for {
		last := ctx.Err() != nil // asked before reading
		if file == nil {
			if opened, err := os.Open(path); err == nil {
				_, _ = opened.Seek(from, io.SeekStart) // a log can be read anywhere
				file, lines, from = opened, bufio.NewReader(opened), 0
			}
		}
		replaced := file != nil && isReplaced(file, path)
		for file != nil {
			text, err := lines.ReadString('\n')
			part += text
			if err != nil {
				break
			}
			if !note.MatchString(part) {
				line(strings.TrimRight(part, "\r\n"))
			}
			part = ""
		}
		if replaced {
			file.Close()
			file = nil
			continue
		}
		if last {
			if part != "" && !note.MatchString(part) {
				line(part)
			}
			return
		}
		notify.Pause(ctx, readAgain)
	}
}

// isReplaced says whether another file has the name now.
func isReplaced(file *os.File, path string) bool {
	now, err := os.Stat(path)
	if err != nil {
		return false
	}
	old, err := file.Stat()
	return err == nil && !os.SameFile(old, now)
}

// logOf is the log of a replica or of a helper.
func logOf(state, name string) string { return filepath.Join(state, "logs", name+".log") }

// logFollower follows logs of a stack from the moment it is created until it is closed.
type logFollower struct {
	state   string
	offsets map[string]int64
	stop    func()
	start   func(path string, offset int64, line func(string))
	work    sync.WaitGroup

	mu       sync.Mutex
	followed []string // paths
}

// newLogFollower returns a follower that outlives ctx: applications still print while they shut down.
func newLogFollower(ctx context.Context, state string) *logFollower {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	f := &logFollower{state: state, offsets: sizes(filepath.Join(state, "logs")), stop: stop}
	f.start = func(path string, offset int64, line func(string)) {
		f.work.Go(func() { follow(ctx, path, offset, line) })
	}
	return f
}

// add calls line for each new line of the named log. It does nothing if the log is followed already.
func (f *logFollower) add(name string, line func(string)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if path := logOf(f.state, name); !slices.Contains(f.followed, path) {
		f.followed = append(f.followed, path)
		f.start(path, f.offsets[filepath.Base(path)], line)
	}
}

// paths lists the followed logs.
func (f *logFollower) paths() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.followed)
}

// close delivers the remaining lines and stops.
func (f *logFollower) close() {
	f.stop()
	f.work.Wait()
}
