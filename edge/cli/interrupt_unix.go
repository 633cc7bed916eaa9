//go:build unix

package cli

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// interruptWatch lets a command clean up after Ctrl-C, and then end as if it had not caught the signal. A shell ends
// its script only if it has received SIGINT itself, and the command has died of it.
type interruptWatch struct {
	signals chan os.Signal
	// reachedOnlyCommand means that Ctrl-C was typed while a child's process group had the terminal.
	reachedOnlyCommand bool
}

func watchInterrupt() *interruptWatch {
	w := &interruptWatch{signals: make(chan os.Signal, 1)}
	signal.Notify(w.signals, os.Interrupt)
	return w
}

// raise ends the watch, and after an interrupt also this process. It returns anyway if the signal cannot end the
// process: if it is ignored, or sent to the first process of a container.
func (w *interruptWatch) raise() {
	signal.Stop(w.signals)
	if (len(w.signals) == 0 && !w.reachedOnlyCommand) || os.Getpid() == 1 {
		return
	}
	target := os.Getpid()
	if w.reachedOnlyCommand {
		target = 0 // this process's group, with the calling script
	}
	signal.Reset(os.Interrupt)
	_ = syscall.Kill(target, syscall.SIGINT)
	time.Sleep(time.Second) // another thread may get the signal
}

// interruptWitness is an idle member of another process group, whose death shows that the group has got SIGINT. The
// command itself may catch the signal, and exit with any status.
type interruptWitness struct {
	process *exec.Cmd
	stdin   io.Closer
	exited  chan struct{}
}

// startInterruptWitness returns nil if there is no cat, as in the edge's image, or if the group has ended.
func startInterruptWitness(pgid int) *interruptWitness {
	process := exec.Command("cat") //nolint:noctx // ended by finish
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: pgid}
	stdin, err := process.StdinPipe()
	if err != nil || process.Start() != nil {
		return nil
	}
	w := &interruptWitness{process: process, stdin: stdin, exited: make(chan struct{})}
	go func() {
		defer close(w.exited)
		_ = process.Wait() // at once, because a zombie would keep the group alive
	}()
	return w
}

// finish ends the witness, and reports whether SIGINT has done that before.
func (w *interruptWitness) finish() bool {
	_ = w.stdin.Close()
	_ = w.process.Process.Signal(syscall.SIGCONT) // it may have been stopped with its group
	<-w.exited
	state, _ := w.process.ProcessState.Sys().(syscall.WaitStatus)
	return state.Signaled() && state.Signal() == syscall.SIGINT
}
