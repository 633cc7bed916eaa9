// Package process starts and stops child processes so that none of them outlives the supervisor, the program
// that uses this package to run SlimFaas and the user's applications on one machine.
//
// Each child runs in its own process group. On Linux it also gets a signal when its parent dies
// (PR_SET_PDEATHSIG), and the supervisor adopts orphaned descendants (PR_SET_CHILD_SUBREAPER).
//
// Each child carries a mark: environment variables that name the supervisor's state directory and the child,
// and that its descendants inherit. Marks and pid files let the next supervisor find the processes that a
// killed one left behind.
//
// Under `slimfaas up`, a detached descendant is left running. A process is detached if it has started its own session
// and no longer writes to the command's output, as is usual for a browser or a daemon. It is stopped all the same if it
// listens on the replica's port, or if it writes to a regular file while its parent is still part of the command. macOS
// does not show where a process writes, so its own session is enough there.
//
// SIGTERM goes to the child, and to the children of a shell, make, go or a package manager. As in a container, a server
// stops its own children. Those that nobody has signalled get SIGTERM a second before SIGKILL.
//
// The container of a `docker run` or `podman run` can outlast that signal, so it is stopped through its engine, and the
// next start waits for that. It must publish the port of the replica or process, have been created after that started,
// and have the command's image. So one on the host's network, or that of a job, stays.
package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// These environment variables form the mark of a child. Descendants inherit them, so they can be traced even
// after they have lost their parent.
const (
	envStateDir    = "SLIMFAAS_LOCAL_STATE"
	envProcessMark = "SLIMFAAS_LOCAL_PROCESS"
)

// outputDrainTimeout is how long the output of an exited process is still read. Its descendants may keep the
// pipe open indefinitely.
const outputDrainTimeout = time.Second

// Options configure a Manager. All fields except Output and SpareDetached are required.
type Options struct {
	StateDir string // absolute path; part of the mark of every child
	PidDir   string // holds a pid file for each running child
	LogDir   string
	// Output, if set, receives every line that a process prints, labeled with the process name. It must be
	// safe for concurrent use. If it is nil, each process name gets a log file in LogDir.
	Output io.Writer
	Log    *slog.Logger
	// SpareDetached leaves the descendants running that have detached themselves, such as a browser. Stop, Done and
	// Close do not wait for them, and KillLeftovers spares them too.
	SpareDetached bool
}

// Manager starts and reaps the children of this program. It reaps every child, so a program may have only one
// Manager and must not start children in any other way while the Manager is open.
type Manager struct {
	opts              Options
	sessionID         int // of this program; 0 unless Options.SpareDetached is set
	devNull           *os.File
	startRequests     chan startRequest // served by forkLoop
	sweepRequested    notify.Signal     // asks sweepLoop to look for stray descendants of a process that has shut down
	sigchld           chan os.Signal
	closing           chan struct{} // closed first by Close: ends all grace periods
	quit              chan struct{} // closed last by Close: ends forkLoop, reapLoop and sweepLoop
	loops             sync.WaitGroup
	processGoroutines sync.WaitGroup // goroutines that copy output and wait for shutdown

	mu           sync.Mutex                // guards the fields below; held while forking and reaping
	running      map[int]*Process          // the children that have not been reaped, by pid
	liveMarks    map[string]*Process       // the processes whose shutdown is not complete, by mark
	startCount   int                       // makes each mark unique
	logs         map[string]*logFile       // the open logs, by process name
	runIndexes   map[string]*runIndex      // by process name; kept until the log is removed
	lastWarnings map[notice.Owner][]string // warnings last shown for each owner, so that they are not repeated
	closed       bool
}

// Spec describes a process to start. If Path is empty, an Argv[0] that contains a slash is relative to Dir,
// and any other is looked up in the PATH of Env.
type Spec struct {
	Name            string // base name of the pid and log files
	Path            string // absolute path of the executable, if it differs from Argv[0]
	Argv            []string
	Dir             string
	Env             []string
	OutputTailBytes int // how much of the latest output to keep in memory

	// Owner names the function, process or job in notices, the warnings shown to the user. It is empty for
	// SlimFaas' own programs.
	Owner notice.Owner
	// Checks is the function whose health the command checks. Such a command has no Owner.
	Checks notice.Owner
	// StopSignal asks the process and its descendants to exit. Zero means SIGTERM.
	StopSignal syscall.Signal
	// GracePeriod is the time between StopSignal and SIGKILL, for the process and all of its descendants.
	GracePeriod time.Duration
	// OpenStdin gives the process a stdin that stays open and silent, instead of /dev/null.
	// File watchers such as esbuild and Tailwind exit when their stdin reaches EOF.
	OpenStdin bool
	// NoLog keeps the output only in memory, for a short command that runs often.
	NoLog bool
	// Ports are those of the application. A descendant that listens on one is never spared. Zeros are ignored.
	Ports []int
	// ExpectedPort is where the calls for the application go until SetDetectedPort says otherwise, or 0. A stop
	// includes the container that `docker run` has started on that port.
	ExpectedPort int
	// RestartsAfterSuccess says that the caller starts the command again even if it exits with status 0.
	RestartsAfterSuccess bool
}

// Process is one started child.
type Process struct {
	Name      string
	PID       int
	StartedAt time.Time

	manager    *Manager
	mark       string             // its value of envProcessMark: NAME#SERIAL@SESSION, with Manager.sessionID
	startTicks uint64             // start time in the system's own unit; see procInfo
	exited     chan struct{}      // closed when the process itself has been reaped
	status     syscall.WaitStatus // valid once exited is closed
	done       chan struct{}      // closed when its descendants have exited too

	stopSignal                   syscall.Signal
	stopRequested, killRequested notify.Signal // requests to shut down, with and without the grace period
	wasStopped                   bool          // Stop was called before it exited; valid once done is closed
	leftDescendants              bool          // some outlived its own exit; valid once done is closed
	killReport                   string        // describes a SIGKILL after the grace period; valid once done is closed
	postponedKill                atomic.Pointer[postponedKill]

	outputDone chan struct{} // closed when all of its output has been read
	outputTail tailBuffer

	owner, checks notice.Owner
	declaredPorts []int // Spec.Ports
	detectedPort  atomic.Int32

	recordMu        sync.Mutex
	recordedMembers map[int]procInfo // what updateRecord has last stored; nil before that
	recordedPorts   []int
}

// startRequest asks forkLoop to start a process.
type startRequest struct {
	path     string
	attr     *syscall.ProcAttr
	spec     Spec
	mark     string
	resultCh chan<- startResult
}

type startResult struct {
	process *Process
	err     error
}

// NewManager returns a Manager and makes this program the reaper of all its descendants. Close kills them.
func NewManager(o Options) (*Manager, error) {
	if err := adoptOrphans(); err != nil {
		return nil, err
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, fmt.Errorf("opening the null device: %w", err)
	}
	m := &Manager{
		opts:           o,
		devNull:        null,
		startRequests:  make(chan startRequest),
		sweepRequested: notify.NewSignal(),
		sigchld:        make(chan os.Signal, 1),
		closing:        make(chan struct{}),
		quit:           make(chan struct{}),
		running:        map[int]*Process{},
		liveMarks:      map[string]*Process{},
		logs:           map[string]*logFile{},
		runIndexes:     map[string]*runIndex{},
		lastWarnings:   map[notice.Owner][]string{},
	}
	if o.SpareDetached {
		sessionID, _ := unix.Getsid(0) // cannot fail for the calling process
		m.sessionID = cmp.Or(sessionID, outerSession)
	}
	signal.Notify(m.sigchld, unix.SIGCHLD)
	m.loops.Go(m.forkLoop)
	m.loops.Go(m.reapLoop)
	m.loops.Go(m.sweepLoop)
	return m, nil
}

// StateDir returns the state directory with which the processes are marked.
func (m *Manager) StateDir() string { return m.opts.StateDir }

// Start runs a process. It returns once exec has succeeded or failed.
func (m *Manager) Start(spec Spec) (*Process, error) {
	path, err := spec.Path, error(nil)
	if path == "" {
		path, err = lookpath.FindExecutable(spec.Argv, spec.Dir, spec.Env)
	}
	if err != nil {
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("starting %s: making a pipe: %w", spec.Name, err)
	}
	defer writeEnd.Close()
	stdin, closeStdin, err := m.openStdin(spec)
	if err != nil {
		readEnd.Close()
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	p, err := m.spawn(path, spec, stdin, writeEnd)
	if err != nil {
		readEnd.Close()
		closeStdin()
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	m.processGoroutines.Go(func() { m.captureOutput(p, readEnd, spec) })
	if spec.Owner != "" {
		m.processGoroutines.Go(p.recordMembersWhileStarting)
	}
	m.processGoroutines.Go(func() {
		defer closeStdin()
		// supervise waits until p exits or is asked to stop, and then shuts down p and its descendants.
		p.supervise(spec)
	})
	return p, nil
}

// openStdin returns the stdin for spec, and a function to call once the process is done.
// Each process gets its own pipe, because some runtimes make their stdin non-blocking.
func (m *Manager) openStdin(spec Spec) (stdin *os.File, release func(), err error) {
	if !spec.OpenStdin {
		return m.devNull, func() {}, nil
	}
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("creating a pipe for stdin: %w", err)
	}
	return readEnd, func() {
		readEnd.Close()
		writeEnd.Close()
	}, nil
}

// spawn adds the mark to the environment of the process, and has forkLoop start it.
func (m *Manager) spawn(path string, spec Spec, stdin, output *os.File) (*Process, error) {
	m.mu.Lock()
	m.startCount++
	mark := fmt.Sprintf("%s#%d@%d", spec.Name, m.startCount, m.sessionID)
	m.mu.Unlock()
	env := make([]string, 0, len(spec.Env)+2)
	for _, line := range spec.Env {
		// Drop the marks inherited from an outer supervisor, which would hide the new ones.
		if !strings.HasPrefix(line, envStateDir+"=") && !strings.HasPrefix(line, envProcessMark+"=") {
			env = append(env, line)
		}
	}
	env = append(env, envStateDir+"="+m.opts.StateDir, envProcessMark+"="+mark)
	out := make(chan startResult, 1)
	request := startRequest{
		path:     path,
		spec:     spec,
		mark:     mark,
		resultCh: out,
		attr: &syscall.ProcAttr{
			Dir:   spec.Dir,
			Env:   env,
			Files: []uintptr{stdin.Fd(), output.Fd(), output.Fd()},
			Sys:   sysProcAttr(),
		},
	}
	select {
	case m.startRequests <- request:
	case <-m.quit:
		return nil, ErrClosed
	}
	result := <-out
	return result.process, result.err
}

// ErrClosed is returned by Start after Close has been called.
var ErrClosed = errors.New("the supervisor is stopping")

// forkLoop starts all processes from one OS thread that lives as long as the Manager. Linux sends the
// parent-death signal when the forking thread exits, not when the program does (golang/go#27505).
func (m *Manager) forkLoop() {
	runtime.LockOSThread()
	for {
		select {
		case <-m.quit:
			return
		case r := <-m.startRequests:
			p, err := m.forkOne(r)
			r.resultCh <- startResult{process: p, err: err}
		}
	}
}

// forkOne starts and registers one process. It holds m.mu throughout, so that the reaper never sees an
// unregistered child.
func (m *Manager) forkOne(r startRequest) (*Process, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	pid, err := syscall.ForkExec(r.path, r.spec.Argv, r.attr)
	if err != nil {
		return nil, fmt.Errorf("running %s in %s: %w", r.spec.Argv[0], r.spec.Dir, err)
	}
	p := &Process{
		Name:          r.spec.Name,
		PID:           pid,
		StartedAt:     time.Now(),
		manager:       m,
		mark:          r.mark,
		owner:         r.spec.Owner,
		checks:        r.spec.Checks,
		declaredPorts: r.spec.Ports,
		exited:        make(chan struct{}),
		done:          make(chan struct{}),
		outputDone:    make(chan struct{}),
		stopRequested: notify.NewSignal(),
		killRequested: notify.NewSignal(),
		stopSignal:    cmp.Or(r.spec.StopSignal, syscall.SIGTERM),
	}
	if info, err := readProcess(pid); err == nil {
		p.startTicks = info.startTicks
	}
	m.running[pid] = p
	m.liveMarks[p.mark] = p
	if err := writePidFile(m.opts.PidDir, p); err != nil {
		m.opts.Log.Error("writing pid file failed", "process", p.Name, "err", err)
	}
	return p, nil
}

// reapLoop reaps exited children, including adopted orphans.
func (m *Manager) reapLoop() {
	for {
		select {
		case <-m.quit:
			return
		case <-m.sigchld:
			m.reap()
		}
	}
}

// reap collects all children that have exited, and reports whether any child remains.
func (m *Manager) reap() bool {
	for {
		m.mu.Lock()
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			m.mu.Unlock()
			continue
		}
		if err != nil || pid <= 0 {
			m.mu.Unlock()
			return err == nil
		}
		p := m.running[pid]
		delete(m.running, pid)
		m.mu.Unlock()
		if p != nil {
			p.status = status
			close(p.exited)
		}
	}
}

// releaseMark unregisters a process whose shutdown is complete, so that sweepLoop kills any process that
// still has its mark.
func (m *Manager) releaseMark(p *Process) {
	m.mu.Lock()
	delete(m.liveMarks, p.mark)
	removePidFile(m.opts.PidDir, p)
	m.mu.Unlock()
	p.removeMemberRecord()
	m.sweepRequested.Send()
}

// sweepLoop kills the processes that still carry a mark after releaseMark was called for it. The shutdown of
// the marked child missed them, for example because a system service started them on its behalf.
func (m *Manager) sweepLoop() {
	for {
		select {
		case <-m.quit:
			return
		case <-m.sweepRequested:
			startedAt := time.Now()
			marked, _ := newLeftoverSearch(m.opts.StateDir).scan()
			for pid := range marked {
				mark := envValue(pid, envProcessMark)
				m.mu.Lock()
				if _, isDirectChild := m.running[pid]; !isDirectChild && m.liveMarks[mark] == nil && mark != "" {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
				m.mu.Unlock()
			}
			pauseAfterSweep(m.quit, time.Since(startedAt))
		}
	}
}

// Close kills all remaining processes, waits for them to exit, and stops the Manager. It takes at most about
// five seconds.
func (m *Manager) Close() error {
	m.mu.Lock()
	m.closed = true
	close(m.closing)
	for pid := range m.running {
		_ = syscall.Kill(-pid, syscall.SIGKILL)
	}
	m.mu.Unlock()
	err := newLeftoverSearch(m.opts.StateDir).killAll(func() bool {
		hasChildren := m.reap()
		m.mu.Lock()
		defer m.mu.Unlock()
		// Spared orphans remain children of this program.
		return hasChildren && (m.sessionID == 0 || len(m.running) > 0)
	})
	signal.Stop(m.sigchld)
	close(m.quit)
	m.loops.Wait()
	m.processGoroutines.Wait()
	m.devNull.Close()
	return err
}

// Done is closed when the process and all of its descendants have exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// StartTicks returns the start time that the kernel recorded for the process: clock ticks since boot on
// Linux, and microseconds since the Unix epoch on macOS. It distinguishes processes that had the same pid.
func (p *Process) StartTicks() uint64 { return p.startTicks }

// WaitOutputTail waits until all output has been read, and returns its last Spec.OutputTailBytes bytes.
func (p *Process) WaitOutputTail() []byte {
	<-p.outputDone
	return p.outputTail.snapshot()
}

// RecentOutput is like WaitOutputTail, but returns the output so far without waiting.
func (p *Process) RecentOutput() []byte { return p.outputTail.snapshot() }

// ExitCode returns the exit status, or 128 plus the signal number if a signal killed the process. It is valid
// only after Done is closed.
func (p *Process) ExitCode() int {
	if p.status.Signaled() {
		return 128 + int(p.status.Signal())
	}
	return p.status.ExitStatus()
}

// Failed reports whether the process was killed or exited with a non-zero status. It is valid only after Done
// is closed.
func (p *Process) Failed() bool { return !p.status.Exited() || p.status.ExitStatus() != 0 }

// ExitDescription describes how the process ended, such as "exit status 1". It is valid only after Done is
// closed.
func (p *Process) ExitDescription() string {
	switch {
	case p.status.Exited():
		return "exit status " + strconv.Itoa(p.status.ExitStatus())
	case p.status.Signaled():
		return "killed by signal: " + p.status.Signal().String()
	}
	return "ended"
}
