package up

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// NewDown returns the command that stops what `slimfaas up` runs for the working directory.
func NewDown(environ []string) *cobra.Command {
	return &cobra.Command{
		Use:   "down [NAME | DIRECTORY]",
		Short: "Stop the application in this directory",
		Long: `Stop this directory's functions, processes and jobs gracefully, as Ctrl-C does, and wait until they exit.

It also works in a subdirectory. To stop another project, even one whose directory is gone, give its directory,
the last element of that path, or the name of one of its functions.

Other directories keep running. Pending async calls are kept for the next "slimfaas up".`,
		Example:           "  slimfaas down\n  slimfaas down shop",
		Args:              cli.ArgsBetween(0, 1, ""),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) error {
			sessions, err := openRegistry(environ)
			if err != nil {
				return err
			}
			scope := NewScope(WorkingDir(environ), environ)
			projectDir := scope.enclosingProject()
			if len(args) > 0 {
				projectDir, err = scope.findProject(args[0])
				if err != nil {
					return err
				}
			}
			return stopProjectSessions(c.Context(), sessions, projectDir, len(args) == 0, c.OutOrStdout())
		},
	}
}

// stopProjectSessions stops every session (a running `slimfaas up`) of the project directory, and prints the
// outcome. With orStartedThere, it also stops those that were started there with -f.
func stopProjectSessions(
	ctx context.Context, sessions sessionRegistry, projectDir string, orStartedThere bool, out io.Writer,
) error {
	running, err := sessions.pruneAndList()
	if err != nil {
		return err
	}
	var otherProjectDirs []string
	stoppedAny := false
	for _, s := range running {
		// The open file is how stop sees that the session has released its lock, and so has exited.
		defer s.file.Close()
		if s.ProjectDir != projectDir && (!orStartedThere || s.WorkingDir != projectDir) {
			otherProjectDirs = append(otherProjectDirs, s.ProjectDir)
			continue
		}
		if err := s.stop(ctx, out); err != nil {
			return err
		}
		stoppedAny = true
	}
	otherProjectDirs = sortedSet(otherProjectDirs)
	switch {
	case stoppedAny:
		fmt.Fprintln(out, "stopped")
	case len(otherProjectDirs) > 0:
		fmt.Fprintf(out, "nothing is running for this directory; these are running: %s\n",
			strings.Join(otherProjectDirs, ", "))
		for _, dir := range otherProjectDirs {
			if statedir.IsGone(dir) {
				fmt.Fprintf(out, "%s was moved or deleted; to stop it, run %s\n", dir, statedir.DownCommand(dir))
			}
		}
	default:
		fmt.Fprintln(out, "nothing is running for this directory")
	}
	return nil
}

// stop ends the session as Ctrl-C does and waits for it. If the session runs in the background, its output
// during the shutdown is copied to out.
func (s runningSession) stop(ctx context.Context, out io.Writer) error {
	if s.LogFile != "" {
		// The copying starts now; the deferred call ends it.
		defer startCopyingLog(ctx, s.LogFile, out)()
	}
	process, err := os.FindProcess(s.pid)
	if err == nil {
		err = process.Signal(syscall.SIGTERM)
	}
	if err != nil && !s.hasExited() {
		return fmt.Errorf("stopping `slimfaas up` (pid %d): %w", s.pid, err)
	}
	resumeProcess(s.pid)
	for !s.hasExited() {
		if !notify.Sleep(ctx, pollInterval) {
			return fmt.Errorf("no longer waiting; the shutdown continues: %w", ctx.Err())
		}
	}
	return nil
}
