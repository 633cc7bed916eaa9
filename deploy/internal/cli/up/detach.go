package up

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// backgroundFlag is the name of the hidden flag that `up -d` passes to the background process that it
	// starts.
	backgroundFlag = "background"
	// maxDetachedLogBytes is the size at which the log of `up -d` is emptied.
	maxDetachedLogBytes = 10 << 20
)

// startDetached runs `up` again as a background process, and shows its output until it has printed the
// functions' URLs. command is the application's start command, if the user gave one after "--". sessions is
// the directory in which each running `up` registers itself and signals that it is ready.
func (o *options) startDetached(c *cobra.Command, command []string, sessions sessionRegistry, projectDir string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding this program: %w", err)
	}
	if err := sessions.create(); err != nil {
		return fmt.Errorf("creating the log directory: %w; set XDG_STATE_HOME to use another location", err)
	}
	log, err := os.OpenFile(sessions.logPath(projectDir), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("opening the log: %w", err)
	}
	defer log.Close()
	stopCopying := startCopyingLog(c.Context(), log.Name(), c.OutOrStdout())
	child := exec.CommandContext(context.WithoutCancel(c.Context()), self, o.backgroundArgs(command)...)
	child.Env, child.Stdout, child.Stderr, child.SysProcAttr = o.environ, log, log, detachedProcAttr()
	err = startAndAwaitReady(c.Context(), child, sessions)
	stopCopying()
	if err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(), "running in the background; `slimfaas down` stops it. Output: %s\n", log.Name())
	return nil
}

// backgroundArgs returns the command line of the background process.
func (o *options) backgroundArgs(command []string) []string {
	args := []string{"up", "--" + backgroundFlag, "--name=" + o.functionName, fmt.Sprint("--watch=", o.watch)}
	args = append(args, fmt.Sprint("--port=", o.port))
	if o.isolated {
		args = append(args, isolatedArg)
	}
	for _, file := range o.manifestFiles {
		args = append(args, "--file="+file)
	}
	for _, file := range o.envFiles {
		args = append(args, "--env-file="+file)
	}
	return append(append(args, "--"), command...)
}

// startAndAwaitReady starts the background `up` process and waits until it is ready. If ctx is done first, it
// stops the process.
func startAndAwaitReady(ctx context.Context, child *exec.Cmd, sessions sessionRegistry) error {
	if err := child.Start(); err != nil {
		return fmt.Errorf("starting the background process: %w", err)
	}
	exited := make(chan struct{})
	go func() { // the child may outlive this command, and the goroutine then ends with the command
		defer close(exited)
		_ = child.Wait() // the child has written the reason for its exit to the log
	}()
	for !sessions.isReady(child.Process.Pid) {
		if !notify.Sleep(ctx, pollInterval) {
			_ = child.Process.Signal(syscall.SIGTERM) // fails only if it has exited
			<-exited
		}
		select {
		case <-exited:
			return fmt.Errorf("the application was not started (%v)", child.ProcessState)
		default:
		}
	}
	return nil
}

// startCopyingLog copies to out the lines that are added to the log at path from now on. Calling stop copies
// the remaining lines and ends the copying.
func startCopyingLog(ctx context.Context, path string, out io.Writer) (stop func()) {
	var offset int64
	if info, err := os.Stat(path); err == nil {
		offset = info.Size()
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var copying sync.WaitGroup
	// Once ctx is canceled, followLog reads to the end of the file and returns.
	copying.Go(func() { followLog(ctx, path, offset, nil, func(line string) { fmt.Fprintln(out, line) }) })
	return func() {
		cancel()
		copying.Wait()
	}
}

// truncatingLog appends to a file, and empties it when it has reached maxDetachedLogBytes.
// The applications' own logs, which `slimfaas logs` reads, are rotated separately.
type truncatingLog struct{ file *os.File }

func (l *truncatingLog) Write(text []byte) (int, error) {
	if info, err := l.file.Stat(); err == nil && info.Size() >= maxDetachedLogBytes {
		_ = l.file.Truncate(0) // on failure the log only grows
	}
	return l.file.Write(text)
}
