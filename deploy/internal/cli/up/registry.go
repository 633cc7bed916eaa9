package up

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
)

// sessionRegistry is the directory in which each session (a running `slimfaas up`) has a file, so that `up
// -d` and `down` can find it. The process holds a lock on its file. A file without a lock was left by a
// process that was killed.
type sessionRegistry string

// socketDirExt is the extension of the directory with a session's socket, to which `up --reload` connects.
const socketDirExt = ".socket"

// sessionRecord is the content of a session's file.
type sessionRecord = statedir.Session

// openRegistry returns the current user's registry. It does not create the directory.
func openRegistry(environ []string) (sessionRegistry, error) {
	dir, err := statedir.Root(environ)
	return sessionRegistry(statedir.SessionsDir(dir)), err
}

func (r sessionRegistry) create() error { return os.MkdirAll(string(r), 0o700) }

func (r sessionRegistry) path(pid int, ext string) string {
	return filepath.Join(string(r), strconv.Itoa(pid)+ext)
}

// logPath returns the file to which the detached sessions (`up -d`) of a project write.
func (r sessionRegistry) logPath(projectDir string) string {
	// DedicatedStackDir only serves to derive a name that is unique to the project; no directory is created.
	return statedir.DedicatedStackDir(string(r), projectDir) + ".log"
}

// isReady reports whether the session with this pid has finished starting.
func (r sessionRegistry) isReady(pid int) bool {
	file, err := os.Open(r.path(pid, statedir.ReadyExt))
	if err != nil {
		return false
	}
	defer file.Close()
	// The result is the pid of the process that has locked the file, or 0.
	holderPID, _ := findLockHolder(file)
	return holderPID == pid
}

// registration is this process's file in the registry.
type registration struct {
	registry sessionRegistry
	file     *os.File
}

// register adds this process. The file is complete and locked before others can see it.
func (r sessionRegistry) register(record sessionRecord) (*registration, error) {
	if err := r.create(); err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(string(r), "new-")
	if err != nil {
		return nil, err
	}
	err = errors.Join(acquirePOSIXLock(file), json.NewEncoder(file).Encode(record))
	if err == nil {
		err = os.Rename(file.Name(), r.path(os.Getpid(), statedir.StartingExt))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(file.Name()))
	}
	return &registration{registry: r, file: file}, nil
}

// markReady records that the session has printed its URLs, which `up -d` waits for.
func (r *registration) markReady() {
	// The rename fails only if the state directory was deleted.
	pid := os.Getpid()
	_ = os.Rename(r.registry.path(pid, statedir.StartingExt), r.registry.path(pid, statedir.ReadyExt))
}

func (r *registration) remove() {
	for _, ext := range []string{statedir.StartingExt, statedir.ReadyExt} {
		_ = os.Remove(r.registry.path(os.Getpid(), ext)) // only one of them exists
	}
	_ = os.RemoveAll(r.registry.path(os.Getpid(), socketDirExt))
	r.file.Close()
}

// runningSession is another process's entry in the registry. The caller closes file.
type runningSession struct {
	sessionRecord
	pid  int
	file *os.File
}

func (s runningSession) hasExited() bool {
	_, isLocked := findLockHolder(s.file)
	return !isLocked
}

// listRecords returns the records of the running sessions, or none if they cannot be read.
func (r sessionRegistry) listRecords() (records []sessionRecord) {
	running, _ := r.pruneAndList()
	for _, s := range running {
		s.file.Close()
		records = append(records, s.sessionRecord)
	}
	return records
}

// pruneAndList lists the other sessions that are running, and removes the files of those that were killed.
func (r sessionRegistry) pruneAndList() ([]runningSession, error) {
	entries, err := os.ReadDir(string(r))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("listing the running projects: %w", err)
	}
	var sessions []runningSession
	for _, entry := range entries {
		if ext := filepath.Ext(entry.Name()); ext != statedir.StartingExt && ext != statedir.ReadyExt {
			continue
		}
		if strings.HasPrefix(entry.Name(), strconv.Itoa(os.Getpid())+".") {
			continue // closing a second descriptor of its own file would release this process's lock
		}
		file, err := os.Open(filepath.Join(string(r), entry.Name()))
		if err != nil {
			continue // the session has just exited
		}
		// pid is 0 if the file is not locked, or if the lock's holder is in another PID namespace.
		pid, isLocked := findLockHolder(file)
		s := runningSession{pid: pid, file: file}
		if pid > 0 && json.NewDecoder(file).Decode(&s.sessionRecord) == nil {
			sessions = append(sessions, s)
			continue
		}
		if !isLocked {
			_ = os.Remove(file.Name()) // another command may have removed it already
			_ = os.RemoveAll(strings.TrimSuffix(file.Name(), filepath.Ext(file.Name())) + socketDirExt)
		}
		file.Close()
	}
	return sessions, nil
}
