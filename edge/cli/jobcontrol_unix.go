//go:build unix

package cli

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// jobControl makes two process groups act as one job of the user's shell: the command's, and this process's, which
// includes the rest of its pipeline.
//
// Only the foreground group may use a terminal, and the kernel stops any other group that tries. A stopped command
// would hold its lock forever, and if only this process were stopped, the command would outlast its lock. So the
// terminal goes to whichever group needs it, and the two are suspended together.
type jobControl struct {
	terminal       *os.File
	commandGroup   int
	isLent         bool // the command's group was the last to be given the terminal
	maySuspend     bool // Ctrl-Z suspends the whole job, and a shell can resume it
	signals        chan os.Signal
	commandStopped chan struct{} // the command has tried to use the terminal from the background
	closed         chan struct{}
	running        sync.WaitGroup
}

// prepareJobControl must be called before the command starts. It returns nil if there is no controlling terminal.
// If this process is in the foreground of the terminal on stdin, the command gets it, and so receives Ctrl-C.
func prepareJobControl(command *exec.Cmd) *jobControl {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return nil
	}
	j := &jobControl{
		terminal:       terminal,
		signals:        make(chan os.Signal, 4),
		commandStopped: make(chan struct{}),
		closed:         make(chan struct{}),
	}
	if in, ok := command.Stdin.(*os.File); ok && foregroundGroup(in) == syscall.Getpgrp() {
		j.isLent = true
	}
	// The group of a session's leader, as under `ssh -t`, has no shell that could resume it. A parent that ignores
	// Ctrl-Z, as a shell does during $(...), would wait for this process forever.
	session, _ := unix.Getsid(0)
	j.maySuspend = session != syscall.Getpgrp() && !isIgnored(syscall.SIGTSTP)
	// The command inherits the ignored signal. If Ctrl-Z suspended only the command, the user's shell would not
	// notice, because the shell waits only for this process.
	signal.Ignore(syscall.SIGTSTP)
	signal.Notify(j.signals, syscall.SIGTTIN, syscall.SIGCONT)
	if !isIgnored(syscall.SIGTTOU) { // a handler would keep the command from inheriting that
		signal.Notify(j.signals, syscall.SIGTTOU)
	}
	return j
}

// foregroundGroup returns the foreground process group of a terminal, or -1 if there is none.
func foregroundGroup(terminal *os.File) int {
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return group
}

// start resumes the command, which has been started and stopped, and begins to handle signals.
func (j *jobControl) start(commandGroup int) {
	j.commandGroup = commandGroup
	if j.isLent {
		j.setForeground(commandGroup)
	}
	_ = syscall.Kill(-commandGroup, syscall.SIGCONT)
	if j.maySuspend {
		signal.Notify(j.signals, syscall.SIGTSTP)
	}
	j.running.Go(j.run)
}

func (j *jobControl) run() {
	for {
		select {
		case <-j.closed:
			return
		case <-j.commandStopped:
			if j.isInForeground() {
				j.lendTerminal()
			} else {
				_ = syscall.Kill(0, syscall.SIGTTIN) // suspends the whole job until `fg`
			}
		case received := <-j.signals:
			switch {
			case received == syscall.SIGCONT:
				_ = syscall.Kill(-j.commandGroup, syscall.SIGCONT)
			case received == syscall.SIGTSTP || !j.isInForeground():
				j.suspend()
			default: // another program of the pipeline, such as a pager, needs the terminal
				j.takeTerminalBack()
			}
		}
	}
}

// isInForeground reports whether either group has the terminal.
func (j *jobControl) isInForeground() bool {
	group := foregroundGroup(j.terminal)
	return group == j.commandGroup || group == syscall.Getpgrp()
}

// lendTerminal moves the command's group into the foreground, and resumes it.
func (j *jobControl) lendTerminal() {
	j.setForeground(j.commandGroup)
	j.isLent = true
	_ = syscall.Kill(-j.commandGroup, syscall.SIGCONT)
}

// takeTerminalBack moves this process's group into the foreground, and resumes it.
func (j *jobControl) takeTerminalBack() {
	j.setForeground(syscall.Getpgrp())
	j.isLent = false
	_ = syscall.Kill(0, syscall.SIGCONT)
}

func (j *jobControl) setForeground(group int) {
	signal.Ignore(syscall.SIGTTOU) // otherwise the kernel refuses this to a process in the background
	_ = unix.IoctlSetPointerInt(int(j.terminal.Fd()), unix.TIOCSPGRP, group)
	signal.Notify(j.signals, syscall.SIGTTOU)
}

// suspend stops the command, and then this process.
func (j *jobControl) suspend() {
	j.isLent = false // the shell takes the terminal
	_ = syscall.Kill(-j.commandGroup, syscall.SIGSTOP)
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
}

// close takes the terminal back after the command has ended.
func (j *jobControl) close() {
	close(j.closed)
	j.running.Wait()
	if j.isLent {
		j.takeTerminalBack()
	}
	signal.Stop(j.signals)
	signal.Ignore(syscall.SIGTTOU) // lets this process write its last message from the background
	j.terminal.Close()
}
