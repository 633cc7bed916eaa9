package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Stack is a running local stack: SlimFaas and the user's functions, run on this machine by one supervisor.
type Stack struct {
	Dir    string // its state directory
	Status wire.LocalStatus
}

// FindRunningStacks returns this user's running stacks for the project in dir, or in its closest ancestor
// that has any. A stack belongs to a project if its state directory is in the project's .slimfaas or
// named by its manifest, or if `slimfaas up` started it as a dedicated stack for that project.
// If there is none, FindRunningStacks returns the shared stack, in which `slimfaas up` runs all other projects, if that
// is running.
func FindRunningStacks(ctx context.Context, dir string, environ []string) (stacks []Stack) {
	stateRoot, err := statedir.Root(environ)
	if err != nil {
		stateRoot = os.DevNull // without a state root, `slimfaas up` cannot be running
	}
	sharedDir := statedir.SharedStackDir(stateRoot)
	isChecked := map[string]bool{}
	addRunning := func(stateDirs ...string) {
		for _, stateDir := range stateDirs {
			if stateDir == "" || isChecked[statedir.CanonicalPath(stateDir)] {
				continue
			}
			isChecked[statedir.CanonicalPath(stateDir)] = true
			if stack, isRunning := OpenStack(ctx, stateDir); isRunning {
				stacks = append(stacks, stack)
			}
		}
	}
	sessions := statedir.ReadSessions(stateRoot)
	for {
		usedDirs := usedStateDirs(dir, sessions)
		sockets, _ := filepath.Glob(filepath.Join(dir, ".slimfaas", "*", wire.LocalSocket)) // the pattern is valid
		for _, socket := range sockets {
			addRunning(filepath.Dir(socket))
		}
		dedicatedDir := statedir.DedicatedStackDir(stateRoot, dir)
		addRunning(dedicatedDir)
		stacks = slices.DeleteFunc(stacks, func(s Stack) bool {
			return s.Dir == dedicatedDir && s.isAbandoned(usedDirs, sharedDir)
		})
		if len(stacks) == 0 {
			// state.directory may have put the stack anywhere. The sessions know where, even if the manifest has another
			// name or needs variables, and the manifest knows it for `slimfaas local up`.
			addRunning(slices.DeleteFunc(usedDirs, func(used string) bool { return used == sharedDir })...)
			addRunning(declaredStateDir(dir, environ))
		}
		parent := filepath.Dir(dir)
		if len(stacks) > 0 {
			return stacks
		}
		if parent == dir {
			addRunning(sharedDir)
			return stacks
		}
		dir = parent
	}
}

// usedStateDirs returns the state directory of each session of the project in dir. It is "" for a session whose
// stored record lacks it.
func usedStateDirs(dir string, sessions []statedir.Session) (stateDirs []string) {
	for _, session := range sessions {
		if session.ProjectDir == statedir.CanonicalPath(dir) {
			stateDirs = append(stateDirs, session.StateDir)
		}
	}
	return stateDirs
}

// isAbandoned reports whether a project has left its dedicated stack. After a refused or killed `slimfaas up`, the
// supervisor still responds while it stops the edge and the scaler. usedDirs are the project's usedStateDirs.
func (s Stack) isAbandoned(usedDirs []string, sharedDir string) bool {
	if len(usedDirs) == 0 {
		return len(s.Status.Workloads) == 0
	}
	return !slices.ContainsFunc(usedDirs, func(used string) bool { return used != sharedDir })
}

// declaredStateDir returns the state.directory of the manifest in dir, or "".
func declaredStateDir(dir string, environ []string) string {
	path := filepath.Join(dir, DefaultFile)
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // reading a pipe could block
		return ""
	}
	text, _ := os.ReadFile(path) // an unreadable file names no directory
	return manifest.DeclaredStateDir(path, text, manifest.NewVariables(environ))
}

// OpenStack returns this user's running stack with the given state directory.
func OpenStack(ctx context.Context, dir string) (stack Stack, isRunning bool) {
	if !ownedByCurrentUser(filepath.Join(dir, wire.LocalSocket)) {
		return Stack{}, false
	}
	status, err := fetchStatus(ctx, dir)
	return Stack{Dir: dir, Status: status}, err == nil
}

// MayBeRunning is like OpenStack, but also counts a stack that is too slow to respond.
func MayBeRunning(ctx context.Context, dir string) bool {
	_, err := fetchStatus(ctx, dir)
	return err == nil || errors.Is(err, context.DeadlineExceeded)
}

// Restart asks the stack's supervisor for a restart, and does not wait for it.
func (s Stack) Restart(ctx context.Context, request wire.LocalRestart) error {
	token, err := secretfile.Read(filepath.Join(s.Dir, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		return err
	}
	_, result, err := agentapi.NewClient(s.Dir, token).PostScaleRequest(ctx, wire.LocalPathRestart, request)
	if err == nil && result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// fetchStatus requests the status from the supervisor whose state directory is dir. The supervisor's API,
// also called the agent API, requires a token that is stored there.
func fetchStatus(ctx context.Context, dir string) (wire.LocalStatus, error) {
	token, err := secretfile.Read(filepath.Join(dir, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		return wire.LocalStatus{}, fmt.Errorf("nothing has run in %s: %w", dir, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	status, err := agentapi.NewClient(dir, token).Status(ctx)
	if err != nil {
		return status, fmt.Errorf("no stack is running in %s: %w", dir, err)
	}
	return status, nil
}

// findStatus returns the status of the stack that the flags name, or else of the one for the working
// directory.
func (o *options) findStatus(ctx context.Context) (wire.LocalStatus, error) {
	if o.stateDirFlag != "" {
		// With --state, stateDir needs no manifest.
		return fetchStatus(ctx, o.stateDir(nil))
	}
	if _, err := os.Stat(DefaultFile); len(o.manifestFiles) == 0 && errors.Is(err, fs.ErrNotExist) {
		workDir, err := os.Getwd()
		if err != nil {
			return wire.LocalStatus{}, fmt.Errorf("finding the working directory: %w", err)
		}
		if running := FindRunningStacks(ctx, workDir, o.environ); len(running) > 0 {
			return running[0].Status, nil
		}
		if stack, isRunning := OpenService(ctx); isRunning {
			return stack.Status, nil
		}
		return wire.LocalStatus{}, WithServiceAdvice(errors.New("no local stack is running here; start one with " +
			"`slimfaas up`, or specify its manifest with -f or its state directory with --state"))
	}
	m, err := o.readManifest()
	if err != nil {
		return wire.LocalStatus{}, err
	}
	status, err := fetchStatus(ctx, m.State.Directory)
	// m.Says records which settings the manifest sets explicitly. If it names a state directory, the stack
	// can be nowhere else.
	if err == nil || m.Says.State {
		return status, err
	}
	for _, stack := range FindRunningStacks(ctx, m.Dir, o.environ) { // `slimfaas up` keeps its state outside the project
		if hasAnyFunction(stack.Status, m.Functions) {
			return stack.Status, nil
		}
	}
	if stack, isRunning := OpenService(ctx); isRunning && stack.Status.Name == m.Name {
		return stack.Status, nil
	}
	return status, WithServiceAdvice(err)
}

// hasAnyFunction reports whether the stack has a function with the name of one of the given functions.
func hasAnyFunction(status wire.LocalStatus, functions []manifest.Function) bool {
	return slices.ContainsFunc(status.Workloads, func(w wire.LocalWorkload) bool {
		return slices.ContainsFunc(functions, func(f manifest.Function) bool { return f.Name == w.Name })
	})
}

func (o *options) statusCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "status",
		Short:   "List the cluster's processes and their addresses",
		Example: "  slimfaas local status",
		Args:    noArgs,
	}
	asJSON := cli.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		status, err := o.findStatus(c.Context())
		switch {
		case err != nil:
			return err
		case *asJSON:
			hideIdleChecks(status)
			return cli.PrintJSON(c.OutOrStdout(), status)
		}
		fmt.Fprintf(c.OutOrStdout(), "%s  %s\n\n", status.Name, status.URL)
		return cli.PrintTable(c.OutOrStdout(), statusRows(status))
	}
	return c
}

// hideIdleChecks replaces the values of SlimFaas/IdleCheck, whose headers may hold tokens from the environment.
func hideIdleChecks(status wire.LocalStatus) {
	for _, w := range status.Workloads {
		if w.Annotations[function.AnnotationIdleCheck] != "" {
			w.Annotations[function.AnnotationIdleCheck] = "(hidden)"
		}
	}
}

// statusRows returns the table that `status` prints: a header, the components (SlimFaas's own processes and
// those under `processes` in the manifest), and then the workloads (the functions), with one row per replica.
func statusRows(status wire.LocalStatus) [][]string {
	rows := [][]string{{"PROCESS", "PID", "STATE", "ADDRESS", "DETAIL"}}
	for _, p := range status.Components {
		state := "running"
		if !p.Alive {
			state = "down"
		}
		rows = append(rows, []string{p.Name, strconv.Itoa(p.PID), state})
	}
	for _, w := range status.Workloads {
		if len(w.Replicas) == 0 {
			rows = append(rows, []string{"fn-" + w.Name, "", "asleep", "", fmt.Sprintf("wanted %d", w.DesiredReplicas)})
		}
		for _, r := range w.Replicas {
			address := ""
			if r.Port > 0 {
				address = net.JoinHostPort(r.Host, strconv.Itoa(r.Port))
			}
			rows = append(rows, []string{r.Name, strconv.Itoa(r.PID), r.State, address, r.Detail})
		}
	}
	return rows
}
