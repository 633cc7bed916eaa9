package replicas

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// These patterns match the output of a program whose port is taken. Some programs report the error. Others,
// such as Express 5, claim to listen and then exit.
var (
	portInUsePattern = lazyregexp.MustCompile(
		`(?i)EADDRINUSE|address (is )?already in use|port\b.{0,40}\b(in use|taken|occupied)|connection in use`)
	claimsListeningPattern = lazyregexp.MustCompile(`(?i)\b(listening|running|started|serving|ready)\b`)
	// Lines about a debugger are ignored, because callers do not need its port.
	debuggerLinePattern = lazyregexp.MustCompile(`(?im)^.*\b(inspector|debugger)\b.*$`)
)

var portNumberPattern = lazyregexp.MustCompile(`\b[1-9][0-9]{1,4}\b`)

// inferConflictingPort infers from a program's output which port it failed to bind, or returns 0. If the
// output names no busy port, it tries the command's arguments and then knownHardcodedPort: the port that the
// program bound at an earlier start instead of the one assigned in $PORT, or 0. failedSilently means that the
// program neither listened nor exited with an error status. isBusy reports whether something listens on a
// port.
func inferConflictingPort(
	output string, failedSilently bool, command []string, knownHardcodedPort int, isBusy func(port int) bool,
) int {
	output = debuggerLinePattern.ReplaceAllString(output, "")
	match := portInUsePattern.FindStringIndex(output)
	if match == nil && failedSilently {
		match = claimsListeningPattern.FindStringIndex(output)
	}
	if match == nil {
		return 0
	}
	line := output[strings.LastIndexByte(output[:match[0]], '\n')+1:]
	matchLine, followingLines, _ := strings.Cut(line, "\n")
	textsToSearch := append([]string{matchLine, followingLines}, command...)
	if knownHardcodedPort != 0 {
		textsToSearch = append(textsToSearch, strconv.Itoa(knownHardcodedPort))
	}
	for _, text := range textsToSearch {
		for _, word := range portNumberPattern.FindAllString(text, -1) {
			if port, err := strconv.Atoi(word); err == nil && port < 1<<16 && isBusy(port) {
				return port
			}
		}
	}
	return 0
}

// portConflict describes a port that a function needs and another process holds. The zero value means no
// conflict.
type portConflict struct {
	port               int
	holderDescription  string // names the process that has the port, for the user
	heldBySameFunction bool   // another replica of the same function has the port
	isEdgePort         bool   // the port is one of the function's own in SlimFaas/Listen, so waiting does not help
}

func (conflict portConflict) String() string {
	if conflict.isEdgePort {
		return manifest.DescribeEdgePortConflict(conflict.port)
	}
	if conflict.heldBySameFunction {
		return fmt.Sprintf("only one replica can run, because each needs port %d, which is in use by %s: "+
			"make the application listen on $PORT", conflict.port, conflict.holderDescription)
	}
	return fmt.Sprintf("port %d is in use by %s", conflict.port, conflict.holderDescription)
}

// detectConflict checks whether the output of a function's process points to a port that another process
// holds. failedSilently means that the process neither listened nor exited with an error status.
func (f *Fleet) detectConflict(fn *manifest.Function, output []byte, failedSilently bool) portConflict {
	// A maximum age of 0 forces a fresh list of the machine's listening sockets.
	sockets, err := sockowner.ListListenersCached(0)
	if err != nil {
		return portConflict{}
	}
	busy := func(port int) bool { _, ok := sockowner.FindListenerOnPort(port, sockets); return ok }
	port := inferConflictingPort(string(output), failedSilently, fn.Command,
		f.opts.DiscoveryCache.get(fn).HardcodedPort, busy)
	if port == 0 && portInUsePattern.Match(debuggerLinePattern.ReplaceAll(output, nil)) {
		port = f.soleHardcodedPort()
	}
	if socket, ok := sockowner.FindListenerOnPort(port, sockets); ok {
		return f.conflictWith(fn, socket)
	}
	return portConflict{}
}

// soleHardcodedPort looks at the replicas of all functions for ports that they listen on although $PORT
// assigned them another. It returns that port if there is exactly one, and otherwise 0.
func (f *Fleet) soleHardcodedPort() (port int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.workloads {
		for _, r := range w.replicas {
			switch {
			// PortReason is set only for a replica that ignores PORT.
			case r.status.PortReason == "" || r.status.Port == port:
			case port != 0:
				return 0
			default:
				port = r.status.Port
			}
		}
	}
	return port
}

// conflictWith returns the conflict between a function and the process that holds a socket.
func (f *Fleet) conflictWith(fn *manifest.Function, socket sockowner.Socket) portConflict {
	if fn.HasEdgePort(socket.Port) {
		return portConflict{port: socket.Port, isEdgePort: true}
	}
	pid, name := sockowner.FindOwner(socket)
	if pid == 0 {
		return portConflict{port: socket.Port, holderDescription: "a process of another user"}
	}
	conflict := portConflict{port: socket.Port, holderDescription: fmt.Sprintf("%s (pid %d)", name, pid)}
	// A supervised process carries its stack's state directory and its own name, such as fn-shop-0.
	stateDir, process := process.ReadMark(pid)
	function, isFunction := strings.CutPrefix(process, "fn-")
	if !isFunction {
		return conflict
	}
	function = function[:max(0, strings.LastIndexByte(function, '-'))]
	conflict.holderDescription = fmt.Sprintf("the function %s (pid %d)", function, pid)
	if stateDir != f.opts.ProcessManager.StateDir() {
		conflict.holderDescription = fmt.Sprintf("the function %s of the stack in %s (pid %d)", function, stateDir, pid)
	} else if function == fn.Name {
		conflict.holderDescription, conflict.heldBySameFunction = fmt.Sprintf("%s (pid %d)", process, pid), true
	}
	return conflict
}

// A port that another process holds is checked every conflictPollInterval. After conflictTimeout the function
// is started anyway, in case the conflict was wrongly inferred from its output.
const (
	conflictPollInterval = 100 * time.Millisecond
	conflictTimeout      = 5 * time.Minute
)

// waitForFreePort publishes the conflict and waits until the port is free, or until
// conflictTimeout. It reports whether the replica was asked to stop meanwhile.
func (f *Fleet) waitForFreePort(w *workload, r *replica, conflict portConflict) (stopped bool) {
	detail := conflict.String()
	if !conflict.isEdgePort {
		detail += "; it starts when the port is free"
	}
	if r.loggedProblem != conflict.String() {
		// loggedProblem is the last startup problem that was logged. It may already be this conflict, if the
		// process was slow to exit.
		f.opts.Log.Warn("replica cannot start", "fn", w.fn.Name, "replica", r.name, "reason", detail)
	}
	r.loggedProblem = ""
	f.updateReplica(w, r, func(status *wire.LocalReplica) {
		*status = wire.LocalReplica{
			Name:          r.name,
			Instance:      status.Instance,
			State:         wire.LocalBackoff,
			Detail:        detail,
			Cause:         function.CauseUnschedulable,
			Unschedulable: true,
		}
	})
	ticker := time.NewTicker(conflictPollInterval)
	defer ticker.Stop()
	for startedAt := time.Now(); time.Since(startedAt) < conflictTimeout; {
		select {
		case <-r.stopCh:
			return true
		case <-ticker.C:
		}
		if sockets, err := sockowner.ListListenersCached(conflictPollInterval / 2); err == nil && !conflict.isEdgePort {
			if _, busy := sockowner.FindListenerOnPort(conflict.port, sockets); !busy && !f.isReplicaPort(conflict.port) {
				return false
			}
		}
	}
	return false
}

// isReplicaPort reports whether port is published as that of a running replica. A development server closes its port
// while it reloads, and a function that took the port then would get that server's calls.
func (f *Fleet) isReplicaPort(port int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.workloads {
		for _, r := range w.replicas {
			if r.status.PID != 0 && r.status.Port == port {
				return true
			}
		}
	}
	return false
}

// conflictWithOtherReplica returns a conflict if all replicas of the function need the same port and one of them holds
// it. That saves starting a process only to see it fail.
func (f *Fleet) conflictWithOtherReplica(w *workload) portConflict {
	f.mu.Lock()
	port := w.hardcodedPort
	f.mu.Unlock()
	if port == 0 {
		return portConflict{}
	}
	if sockets, err := sockowner.ListListenersCached(0); err == nil {
		if socket, ok := sockowner.FindListenerOnPort(port, sockets); ok {
			if conflict := f.conflictWith(&w.fn, socket); conflict.heldBySameFunction {
				return conflict
			}
		}
	}
	return portConflict{}
}

// rememberHardcodedPort notes that the replicas of a function all need the same port, if the conflict shows that.
func (f *Fleet) rememberHardcodedPort(w *workload, conflict portConflict) {
	if conflict.heldBySameFunction {
		f.mu.Lock()
		defer f.mu.Unlock()
		w.hardcodedPort = conflict.port
	}
}

// HoldsPort reports whether a replica of one of the named functions listens on port.
func (f *Fleet) HoldsPort(names []string, port int) bool {
	var processes []*process.Process
	isReplicaPort := false // also if a container engine listens for the replica
	f.mu.Lock()
	for _, name := range names {
		w := f.workloads[name]
		if w == nil {
			continue
		}
		for _, r := range w.replicas {
			if r.process != nil && r.status.PID != 0 {
				processes = append(processes, r.process)
				isReplicaPort = isReplicaPort || r.status.Port == port
			}
		}
	}
	f.mu.Unlock()
	if isReplicaPort || len(processes) == 0 {
		return isReplicaPort
	}
	sockets, _ := sockowner.ListListeners() // after an error, no port is known to be held
	socket, isListening := sockowner.FindListenerOnPort(port, sockets)
	if !isListening {
		return false
	}
	return slices.ContainsFunc(processes, func(p *process.Process) bool {
		return len(sockowner.SocketsHeldBy(p.TreePIDs(true), []sockowner.Socket{socket})) > 0
	})
}
