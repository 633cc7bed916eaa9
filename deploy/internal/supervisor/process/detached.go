package process

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// A process has detached itself if it has left the supervisor's session, and its output is no pipe or socket. That is
// how a browser or tmux survives the program that started it. With Options.SpareDetached, it survives a stop too,
// unless a claim below takes it back.

const (
	// detachTimeout limits the wait for busy descendants of a command that has exited. A daemon detaches only after
	// the fork that lets its parent exit.
	detachTimeout = time.Second
	// followTimeout limits the wait for busy spared processes before they are reported. Some exit with their parent,
	// as PostgreSQL's logger does.
	followTimeout = 100 * time.Millisecond
)

// outerSession replaces the session ID 0, which Linux reports for the kernel's own session and for one that began
// outside the PID namespace. In marks and records, 0 means that the supervisor spares nothing.
const outerSession = -1

// stopScope says which processes a stop never spares.
type stopScope struct {
	sessions map[int]bool // that of the supervisor, and those that have been claimed
	ports    []int
}

// claimListeners adds the sessions of the processes that listen on one of the ports, and those of their ancestors.
// They stay in the scope, because a server closes its port long before it exits.
func (s *stopScope) claimListeners(procs map[int]procInfo) {
	outside := slices.DeleteFunc(slices.Collect(maps.Keys(procs)), func(pid int) bool {
		return s.sessions[procs[pid].sessionID]
	})
	if len(s.ports) == 0 || len(outside) == 0 {
		return
	}
	sockets, _ := sockowner.ListListeners() // after an error, no process is known to listen
	sockets = slices.DeleteFunc(sockets, func(socket sockowner.Socket) bool {
		return !slices.Contains(s.ports, socket.Port)
	})
	for _, pid := range outside {
		if len(sockets) == 0 || len(sockowner.SocketsHeldBy([]int{pid}, sockets)) == 0 {
			continue
		}
		for depth := 0; depth < len(procs) && procs[pid].pid != 0; depth++ {
			s.sessions[procs[pid].sessionID] = true
			pid = procs[pid].parentPID
		}
	}
}

// claimTerminals adds the sessions that a process in the scope runs in a terminal, as script and unbuffer do. Their
// output still leads back to the application.
func (s *stopScope) claimTerminals(procs map[int]procInfo) {
	for pid, info := range procs {
		parent, hasParent := procs[info.parentPID]
		if hasParent && s.sessions[parent.sessionID] && !s.sessions[info.sessionID] && writesToTerminal(pid) {
			s.sessions[info.sessionID] = true
		}
	}
}

// findDetached returns those of procs that have detached themselves, with their descendants.
func (s *stopScope) findDetached(procs map[int]procInfo) map[int]procInfo {
	var outside []procInfo
	pipesByPID := map[int]standardPipes{}
	// Google Chrome's launcher sends its output through `cat`. Such a pipe does not lead back to the application.
	isDeadEnd := map[string]bool{"": true}
	for pid, info := range procs {
		if s.sessions[info.sessionID] {
			continue
		}
		pipes, isRunning := readStandardPipes(pid)
		if !isRunning {
			continue
		}
		outside, pipesByPID[pid] = append(outside, info), pipes
		if pipes.stdout == "" && pipes.stderr == "" {
			isDeadEnd[pipes.stdin] = true
		}
	}
	isDetached := func(pid int) bool {
		pipes, isOutside := pipesByPID[pid]
		return isOutside && isDeadEnd[pipes.stdout] && isDeadEnd[pipes.stderr]
	}
	// A session's ID is the pid of its leader, from which even its orphans descend.
	return withDescendants(outside, func(info procInfo) bool { return isDetached(info.pid) || isDetached(info.sessionID) })
}

// standardPipes identifies the pipe or socket of each standard stream. It has "" for anything else, or if the system
// does not tell.
type standardPipes struct{ stdin, stdout, stderr string }

// sessionOfMark returns the Manager.sessionID with which a mark was made.
func sessionOfMark(mark string) int {
	_, text, _ := strings.Cut(mark, "@")
	sessionID, _ := strconv.Atoi(text) // the marks of earlier releases have none
	return sessionID
}

// SetDetectedPort notes the port to which the calls for p go. It counts like one of Spec.Ports.
func (p *Process) SetDetectedPort(port int) {
	p.detectedPort.Store(int32(port))
	p.RecordDescendants(nil)
}

func (p *Process) ownPorts() []int {
	all := append(slices.Clone(p.declaredPorts), int(p.detectedPort.Load()))
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(port int) bool { return port == 0 })
}

// newStopScope returns the scope for the shutdown of p, which has exited or been asked to stop. It is nil if nothing
// is spared.
func (p *Process) newStopScope(spec Spec) *stopScope {
	// Each restart of a command that only starts a daemon would leave another one behind.
	hasDaemonized := spec.RestartsAfterSuccess && !p.wasStopped && !p.Failed() && p.detectedPort.Load() == 0
	if p.manager.sessionID == 0 || spec.Owner == "" || hasDaemonized {
		return nil
	}
	return &stopScope{sessions: map[int]bool{p.manager.sessionID: true}, ports: p.ownPorts()}
}

// spareDetached moves the detached processes from t.members to t.spared. candidates are the possible descendants.
func (t *processTree) spareDetached(candidates []procInfo) {
	procs := withDescendants(candidates, t.root.mayBeUnmarkedOrphan) // only a port proves that one is a member
	maps.Copy(procs, t.members)
	t.scope.claimListeners(procs)
	t.scope.claimTerminals(procs)
	for pid, info := range procs {
		if t.scope.sessions[info.sessionID] {
			t.members[pid] = info
		}
	}
	// A process that closes its output while it shuts down has not detached itself.
	maps.DeleteFunc(procs, func(_ int, info procInfo) bool { return t.wasSignaled(info) })
	t.spared = t.scope.findDetached(procs)
	for pid, info := range t.spared {
		if _, isMember := t.members[pid]; !isMember && t.root.mayBelongToAnother(info) {
			delete(t.spared, pid) // the last of its possible owners reports it
		}
		delete(t.members, pid)
	}
}

// mayBeUnmarkedOrphan reports whether a process may descend from p, although its mark is overwritten or unreadable, as
// that of Redis or ssh-agent is. It may also be another command's.
func (p *Process) mayBeUnmarkedOrphan(info procInfo) bool {
	return info.parentPID == os.Getpid() && info.sessionID != p.manager.sessionID &&
		info.startTicks >= p.startTicks && envValue(info.pid, envProcessMark) == ""
}

// MayHaveUnmarkedServer reports whether p may have started a server that TreePIDs does not find. One that listens on
// the port of a running command is that command's, and does not count.
func (p *Process) MayHaveUnmarkedServer(listeners []sockowner.Socket) bool {
	isClaimed := func(listener sockowner.Socket) bool { return p.manager.isPortOfCommand(listener.Port) }
	for pid := range withDescendants(p.listPossibleDescendants(), p.mayBeUnmarkedOrphan) {
		held := sockowner.SocketsHeldBy([]int{pid}, listeners)
		if !slices.ContainsFunc(held, isClaimed) && (len(held) > 0 || sockowner.ListensOnUnixSocket([]int{pid})) {
			return true
		}
	}
	return false
}

func (m *Manager) isPortOfCommand(port int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.running {
		if slices.Contains(p.ownPorts(), port) {
			return true
		}
	}
	return false
}

// mayBelongToAnother reports whether another running command of the user is old enough to have started a process.
func (p *Process) mayBelongToAnother(info procInfo) bool {
	p.manager.mu.Lock()
	defer p.manager.mu.Unlock()
	for _, other := range p.manager.running {
		if other != p && other.owner != "" && other.startTicks <= info.startTicks {
			return true
		}
	}
	return false
}

// claimForegroundServers adds the sessions of the spared processes whose parent is a member, and that write to a log
// file. PHP-FPM looks like that in the foreground. A daemon that others may share has lost its parent by now. A browser
// usually has no log, but is claimed too if it inherits output that the command has redirected to a file. Call it once,
// when the stop begins.
func (t *processTree) claimForegroundServers() {
	for hasClaimed := true; hasClaimed; {
		hasClaimed = false
		for pid, info := range t.spared {
			if _, hasParent := t.members[info.parentPID]; hasParent && writesToRegularFile(pid) {
				t.scope.sessions[info.sessionID] = true
				t.members[pid] = info
				delete(t.spared, pid)
				hasClaimed = true
			}
		}
	}
}

// awaitDetaching refreshes the tree until no member is busy.
func (t *processTree) awaitDetaching() {
	for deadline := time.Now().Add(detachTimeout); t.refresh() && time.Now().Before(deadline); {
		if len(t.members) > 0 && !isAnyBusy(t.members) {
			return
		}
		time.Sleep(5 * minPollInterval)
	}
}

// awaitFollowers drops the spared processes that are exiting by themselves.
func (t *processTree) awaitFollowers() {
	for deadline := time.Now().Add(followTimeout); isAnyBusy(t.spared) && time.Now().Before(deadline); {
		time.Sleep(5 * minPollInterval)
		t.refresh()
	}
}

func isAnyBusy(procs map[int]procInfo) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(procs)), func(info procInfo) bool { return info.isBusy })
}

// describeSpared returns the line that tells the user of spared processes, or "" if there are none.
func describeSpared(spared map[int]procInfo) string {
	if len(spared) == 0 {
		return ""
	}
	return "detached processes were left running: " + describeProcesses(spared)
}
