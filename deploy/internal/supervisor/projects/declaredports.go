package projects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// otherStackTimeout limits the wait for the supervisor of another stack.
const otherStackTimeout = 2 * time.Second

// portUser is the function for which the edge listens on a port.
type portUser struct {
	project  *project
	function string
}

// takenPortError says that a project cannot run, because a port that it declares leads somewhere else.
type takenPortError struct {
	port     function.ListenPort
	function string
	user     portUser // zero unless a function of this stack has the port
	holder   string
	isFlag   bool // the port was given with --port
}

func (e *takenPortError) Error() string {
	text := fmt.Sprintf("port %d for %s is in use by %s", e.port.Port, e.function, e.holder)
	if e.isFlag {
		return text + ": choose another one with --port"
	}
	variable, protocol := "APP_PORT", ""
	if e.port.TCP {
		variable = "DB_PORT"
		protocol = "/tcp"
	}
	return fmt.Sprintf("%s. Stop that, or give this project its own port: write `%s: \"${%s}%s\"` in the manifest, and "+
		"use ${%[3]s} wherever the project connects to the port. Then run `slimfaas down` if the project is running, and "+
		"`%[3]s=%[5]d slimfaas up`. The variable has no default, so every checkout with that manifest must set it, "+
		"in the shell or with --env-file",
		text, function.AnnotationListen, variable, protocol, nextUnusedPort(e.port.Port))
}

// nextUnusedPort returns the first unprivileged port after the given one on which nothing listens.
func nextUnusedPort(port int) int {
	const firstUnprivileged, maxPort = 1024, 65535
	sockets, _ := sockowner.ListListeners() // after an error, the result is a guess
	for {
		port++
		if port < firstUnprivileged || port > maxPort {
			port = firstUnprivileged
		}
		if !slices.ContainsFunc(sockets, func(socket sockowner.Socket) bool { return socket.Port == port }) {
			return port
		}
	}
}

// awaitDeclaredPorts fails if a port in the functions' SlimFaas/Listen is taken. It waits for a project that is
// stopping, and changes nothing. The caller is about to stop the replicas that hold freedPorts.
func (t *portTable) awaitDeclaredPorts(
	ctx context.Context, p *project, functions []manifest.Function, freedPorts []int,
) error {
	for start := time.Now(); ; {
		t.edgePortsMu.Lock()
		err := t.checkDeclaredPorts(ctx, p, functions, freedPorts)
		t.edgePortsMu.Unlock()
		taken, ok := errors.AsType[*takenPortError](err)
		if !ok {
			return err
		}
		// The edge of another stack closes a port after `down`.
		mayBecomeFree := time.Since(start) < components.UnpublishTimeout
		if owner := taken.user.project; owner != nil {
			mayBecomeFree = t.clients.isLeaving(owner.session)
		}
		if !mayBecomeFree || !notify.Sleep(ctx, 4*pollInterval) {
			return err
		}
	}
}

// checkDeclaredPorts is one attempt of awaitDeclaredPorts. t.edgePortsMu must be held.
func (t *portTable) checkDeclaredPorts(
	ctx context.Context, p *project, functions []manifest.Function, freedPorts []int,
) error {
	for _, f := range functions {
		for _, port := range f.Spec.Listen {
			user := t.portUsers[port.Port]
			taken := &takenPortError{port: port, function: f.Name, user: user, isFlag: port.Port == p.request.Port}
			switch {
			case user.project == p:
			case user.project != nil && !ports.NeedsPrivileges(port.Port):
				taken.holder = describeFunction(user.function, user.project.request.Folder)
				return taken
			case slices.Contains(freedPorts, port.Port):
			case t.tryReserveEdgePort(port.Port):
				t.opts.Ports.Release(port.Port)
			case !ports.LeadsNowhere(port.Port):
				taken.holder = describePortHolder(ctx, port.Port, t.opts.StateDir.Root)
				return taken
			case taken.isFlag:
				return fmt.Errorf("%s: choose another one with --port", describeUnavailablePort(port.Port))
			}
		}
	}
	return nil
}

// describePortHolder names what has a port. It does not look among the functions of the stack in ownStateDir.
func describePortHolder(ctx context.Context, port int, ownStateDir string) string {
	sockets, _ := sockowner.ListListeners() // after an error, the holder is unknown
	socket, isListening := sockowner.FindListenerOnPort(port, sockets)
	if !isListening {
		return "a program that is not listening on it, such as a SlimFaas that is starting"
	}
	pid, _ := sockowner.FindOwner(socket)
	if stateDir, _ := process.ReadMark(pid); stateDir != "" && stateDir != ownStateDir {
		if holder := findListeningFunction(ctx, stateDir, port); holder != "" {
			return holder
		}
	}
	return cmp.Or(ports.DescribeListener(port), "a process of another user")
}

// findListeningFunction describes the function of another stack that has port in its SlimFaas/Listen, or returns "".
func findListeningFunction(ctx context.Context, stateDir string, port int) string {
	token, err := secretfile.Read(filepath.Join(stateDir, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, otherStackTimeout)
	defer cancel()
	status, _ := agentapi.NewClient(stateDir, token).Status(ctx) // the caller then names the process
	entries, _ := statedir.ReadNames(filepath.Join(stateDir, statedir.NamesFile))
	for _, w := range status.Workloads {
		spec, _ := function.Parse(w.Name, w.Annotations)
		if (manifest.Function{Spec: spec}).HasEdgePort(port) {
			return describeFunction(w.Name, cmp.Or(statedir.ProjectDirOf(entries, w.Name), "the stack in "+stateDir))
		}
	}
	return ""
}

func describeFunction(name, projectDir string) string {
	return "the function " + name + " of " + projectDir
}

func (c *clientSet) isLeaving(session *clientSession) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return session.isLeaving
}
