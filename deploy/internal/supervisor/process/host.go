// Package process starts processes so that none outlives the supervisor. Each has its own group. Where the kernel can do that (Linux), each has a
// parent-death signal, and orphans come to the supervisor (child subreaper). Pid files and a mark in the environment let the next start find
// what a killed supervisor left.
package process

import (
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
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	lookpath "github.com/slimfaas/slimfaas/deploy/internal/lookpath"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// Variables every child carries. Their descendants inherit them: that is how a stray is recognised.
const (
	markState   = "SLIMFAAS_LOCAL_STATE"
	markProcess = "SLIMFAAS_LOCAL_PROCESS"
)

// drainLog is how long the output of a dead process is still read, for descendants that hold the pipe.
const drainLog = time.Second

// Options of a Host. All are required but Output.
type Options struct {
	State  string // the state directory, absolute: the mark of everything started here
	PidDir string
	LogDir string
	Output io.Writer // gets every line that a process prints, with the name of the process, of several at a time; nil: each name has a log file in LogDir
	Log    *slog.Logger
}

// Host starts and reaps the children of this program. There is one per program, and nothing else may start children
// while it lives: it reaps them all.
type Host struct {
	opts       Options
	null       *os.File
	starts     chan startRequest // to the one thread that forks
	sweeps     notify.Signal     // a process was released: look for strays
	child      chan os.Signal
	closing    chan struct{} // closed first by Close: ends all grace periods
	quit       chan struct{} // closed last by Close: ends the workers
	workers    sync.WaitGroup
	perProcess sync.WaitGroup // goroutines that copy output and wait for shutdown

	mu       sync.Mutex // guards what follows; held while forking and reaping
	running  map[int]*Process
	marks    map[string]bool // of the processes that run
	started  int
	logs     map[string]*logFile
	warnings map[notice.Owner][]string // by owner, for NotifyChanged
	closed   bool
}

// Spec says what to start. Without a Path, Argv[0] with a slash is relative to Dir, and without one it is looked up in Env's PATH.
type Spec struct {
	Name string // of the pid and log files
	Path string // the program's file, absolute, where it has another name than Argv[0]
	Argv []string
	Dir  string
	Env  []string
	Tail int // how many of the last bytes that it prints are remembered

	// Owner names the function, process or job in notices. It is empty for SlimFaas' own programs.
	Owner notice.Owner
	// Grace is the time between SIGTERM and SIGKILL, for the process and all of its descendants.
	Grace time.Duration
	// OpenStdin gives the process a stdin that stays open and silent, instead of /dev/null.
	// File watchers such as esbuild and Tailwind exit when their stdin reaches EOF.
	OpenStdin bool
}

// Process is one started child.
type Process struct {
	Name    string
	PID     int
	Started time.Time

	host   *Host
	mark   string
	ticks  uint64             // kernel start time
	exited chan struct{}      // closed when the process itself has been reaped
	status syscall.WaitStatus // valid once exited is closed
	done   chan struct{}      // closed when its descendants have exited too

	stop, kill notify.Signal // requests to shut down, with and without the grace period
	killed     string        // describes a SIGKILL after the grace period; valid once done is closed

	printed chan struct{} // closed when all that it printed has been read
	last    tail
}

type startRequest struct {
	path string
	attr *syscall.ProcAttr
	spec Spec
	mark string
	out  chan<- startResult
}

type startResult struct {
	process *Process
	err     error
}

// NewHost makes this program the reaper of all its descendants. Close ends them.
func NewHost(o Options) (*Host, error) {
	if err := adoptOrphans(); err != nil {
		return nil, err
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, fmt.Errorf("opening the null device: %w", err)
	}
	h := &Host{
		opts: o, null: null,
		starts: make(chan startRequest), sweeps: notify.New(), child: make(chan os.Signal, 1),
		closing: make(chan struct{}), quit: make(chan struct{}),
		running: map[int]*Process{}, marks: map[string]bool{}, logs: map[string]*logFile{}, warnings: map[notice.Owner][]string{},
	}
	signal.Notify(h.child, unix.SIGCHLD)
	h.workers.Go(h.fork)
	h.workers.Go(h.reapLoop)
	h.workers.Go(h.sweepLoop)
	return h, nil
}

// State is the state directory that marks the processes.
func (h *Host) State() string { return h.opts.State }

// Start runs a process. It returns once exec has succeeded or failed.
func (h *Host) Start(spec Spec) (*Process, error) {
	path, err := spec.Path, error(nil)
	if path == "" {
		path, err = lookpath.Program(spec.Argv, spec.Dir, spec.Env)
	}
	if err != nil {
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	read, write, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("starting %s: making a pipe: %w", spec.Name, err)
	}
	defer write.Close()
	stdin, closeStdin, err := h.openStdin(spec)
	if err != nil {
		read.Close()
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	p, err := h.spawn(path, spec, stdin, write)
	if err != nil {
		read.Close()
		closeStdin()
		return nil, fmt.Errorf("starting %s: %w", spec.Name, err)
	}
	h.perProcess.Go(func() { h.keepOutput(p, read, spec.Tail) })
	h.perProcess.Go(func() {
		defer closeStdin()
		p.supervise(spec)
	})
	return p, nil
}

// openStdin returns the stdin for spec, and a function to call once the process is done.
// Each process gets its own pipe, because some runtimes make their stdin non-blocking.
func (h *Host) openStdin(spec Spec) (stdin *os.File, release func(), err error) {
	if !spec.OpenStdin {
		return h.null, func() {}, nil
	}
	read, write, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("creating a pipe for stdin: %w", err)
	}
	return read, func() {
		read.Close()
		write.Close()
	}, nil
}

// spawn marks the process in its environment and has the forking thread start it.
func (h *Host) spawn(path string, spec Spec, stdin, output *os.File) (*Process, error) {
	h.mu.Lock()
	h.started++
	mark := fmt.Sprintf("%s#%d", spec.Name, h.started)
	h.mu.Unlock()
	env := make([]string, 0, len(spec.Env)+2)
	for _, line := range spec.Env {
		// The marks of a supervisor this one runs under would be found first.
		if !strings.HasPrefix(line, markState+"=") && !strings.HasPrefix(line, markProcess+"=") {
			env = append(env, line)
		}
	}
	env = append(env, markState+"="+h.opts.State, markProcess+"="+mark)
	out := make(chan startResult, 1)
	request := startRequest{path: path, spec: spec, mark: mark, out: out, attr: &syscall.ProcAttr{
		Dir: spec.Dir, Env: env, Files: []uintptr{stdin.Fd(), output.Fd(), output.Fd()},
		Sys: ownGroup(),
	}}
	select {
	case h.starts <- request:
	case <-h.quit:
		return nil, ErrClosed
	}
	result := <-out
	return result.process, result.err
}

// ErrClosed is the answer to Start when the host ends.
var ErrClosed = errors.New("the supervisor is stopping")

// fork starts processes on one OS thread for all its life: the parent-death signal is sent when the *thread* that
// forked ends, not the program (golang/go#27505).
func (h *Host) fork() {
	runtime.LockOSThread()
	for {
		select {
		case <-h.quit:
			return
		case r := <-h.starts:
			p, err := h.forkOne(r)
			r.out <- startResult{process: p, err: err}
		}
	}
}

// forkOne holds the lock from fork to registration, so that the reaper cannot meet a child it does not know.
func (h *Host) forkOne(r startRequest) (*Process, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, ErrClosed
	}
	pid, err := syscall.ForkExec(r.path, r.spec.Argv, r.attr)
	if err != nil {
		return nil, fmt.Errorf("running %s in %s: %w", r.spec.Argv[0], r.spec.Dir, err)
	}
	p := &Process{
		Name: r.spec.Name, PID: pid, Started: time.Now(), host: h, mark: r.mark,
		exited: make(chan struct{}), done: make(chan struct{}), printed: make(chan struct{}),
		stop: notify.New(), kill: notify.New(),
	}
	if e, err := look(pid); err == nil {
		p.ticks = e.start
	}
	h.running[pid] = p
	h.marks[p.mark] = true
	if err := writePid(h.opts.PidDir, p); err != nil {
		h.opts.Log.Error("a pid file could not be written", "process", p.Name, "err", err)
	}
	return p, nil
}

// reapLoop collects every dead child, ours and the orphans that came to us.
func (h *Host) reapLoop() {
	for {
		select {
		case <-h.quit:
			return
		case <-h.child:
			h.reap()
		}
	}
}

// reap takes all that is dead now. It says whether any child is left.
func (h *Host) reap() bool {
	for {
		h.mu.Lock()
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			h.mu.Unlock()
			continue
		}
		if err != nil || pid <= 0 {
			h.mu.Unlock()
			return err == nil
		}
		p := h.running[pid]
		delete(h.running, pid)
		h.mu.Unlock()
		if p != nil {
			p.status = status
			close(p.exited)
		}
	}
}

// release forgets a process whose shutdown is complete.
func (h *Host) release(p *Process) {
	h.mu.Lock()
	delete(h.marks, p.mark)
	removePid(h.opts.PidDir, p)
	h.mu.Unlock()
	h.sweeps.Send()
}

// sweepLoop kills what still carries the mark of a released process: anything that the shutdown could not trace,
// such as a process that a system service started on its behalf.
func (h *Host) sweepLoop() {
	for {
		select {
		case <-h.quit:
			return
		case <-h.sweeps:
			for _, pid := range strays(h.opts.State) {
				mark := markOf(pid, markProcess)
				h.mu.Lock()
				if _, ours := h.running[pid]; !ours && !h.marks[mark] && mark != "" {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
				h.mu.Unlock()
			}
		}
	}
}

// Close kills all that still runs, waits until nothing is left, and stops the host. It takes at most about 5 s.
func (h *Host) Close() error {
	h.mu.Lock()
	h.closed = true
	close(h.closing)
	for pid := range h.running {
		_ = syscall.Kill(-pid, syscall.SIGKILL)
	}
	h.mu.Unlock()
	err := endStrays(h.opts.State, func() bool { return h.reap() })
	signal.Stop(h.child)
	close(h.quit)
	h.workers.Wait()
	h.perProcess.Wait()
	h.null.Close()
	return err
}

// Done is closed when the process and all of its descendants have exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ticks is the kernel's start time of the process. It differs between two processes that had one pid.
func (p *Process) Ticks() uint64 { return p.ticks }

// Tail waits until all that the process printed has been read, and returns the end of it (Spec.Tail).
func (p *Process) Tail() []byte {
	<-p.printed
	return p.last.now()
}

// Printed is the end of what the process has printed so far (Spec.Tail).
func (p *Process) Printed() []byte { return p.last.now() }

// ExitCode is the status of the process or, where a signal ended it, 128 and the signal's number. Only after Done.
func (p *Process) ExitCode() int {
	if p.status.Signaled() {
		return 128 + int(p.status.Signal())
	}
	return p.status.ExitStatus()
}

// Failed says whether the process ended otherwise than with status 0. Only after Done.
func (p *Process) Failed() bool { return !p.status.Exited() || p.status.ExitStatus() != 0 }

// Ended says how the process ended. Only after Done.
func (p *Process) Ended() string {
	switch {
	case p.status.Exited():
		return "exit status " + strconv.Itoa(p.status.ExitStatus())
	case p.status.Signaled():
		return "killed by signal: " + p.status.Signal().String()
	}
	return "ended"
}
