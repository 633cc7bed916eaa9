package process

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// The kernel reports only the exit of a direct child, so a shutdown polls for the exit of other descendants.
// The interval starts short, because most processes exit at once.
const (
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 50 * time.Millisecond
)

// lastChance is how long before SIGKILL the processes that their parents have not stopped get the stop signal.
const lastChance = time.Second

// Stop sends Spec.StopSignal and returns when the process and all of its descendants have exited. Those that are
// still running after Spec.GracePeriod, or when forceStopCh is closed, get SIGKILL.
func (p *Process) Stop(forceStopCh <-chan struct{}) {
	// Send signals the supervise goroutine, which does the work and then closes p.done.
	p.stopRequested.Send()
	select {
	case <-p.done:
	case <-forceStopCh:
		p.killRequested.Send()
		<-p.done
	}
}

// PostponeKill prepares the stop of a process that may wait for programs that stop after it. If it outlasts its grace
// period, onOverdue is called instead of sending SIGKILL, and a second grace period begins when resume is closed.
func (p *Process) PostponeKill(onOverdue func(), resume <-chan struct{}) {
	p.postponedKill.Store(&postponedKill{onOverdue: onOverdue, resume: resume})
}

type postponedKill struct {
	onOverdue func()
	resume    <-chan struct{}
}

// supervise shuts down the process tree once Stop is called or the process exits by itself.
//
// The started process is often only a wrapper (sh -c, npm, go run) that exits on SIGTERM while the
// application is still saving its state. The wrapper's exit therefore never shortens the grace period of its
// descendants. No process gets the stop signal twice from here, but make or npm may forward a copy.
func (p *Process) supervise(spec Spec) {
	select {
	case <-p.stopRequested:
		p.wasStopped = true
	case <-p.exited:
	}
	t := &processTree{root: p, members: map[int]procInfo{p.PID: {pid: p.PID, startTicks: p.startTicks}}}
	t.scope = p.newStopScope(spec)
	if t.scope != nil {
		t.addOutsideListeners()
		if !p.wasStopped {
			t.awaitDetaching()
		}
		t.claimForegroundServers()
	}
	p.leftDescendants = !p.wasStopped && t.refresh() && len(t.members) > 0
	if spec.ExpectedPort != 0 && t.refresh() {
		t.containerClients = t.findContainerClients()
	}
	graceExpired := t.terminate(spec.GracePeriod)
	if len(t.containerClients) > 0 {
		isForced := !graceExpired && len(t.members) > 0
		t.stopContainers(spec, isForced)
		graceExpired = t.refresh() && len(t.members) > 0 && graceExpired
	}
	if graceExpired {
		p.killReport = fmt.Sprintf("sent SIGKILL to %s, still running %v after %s", describeProcesses(t.members),
			spec.GracePeriod, unix.SignalName(p.stopSignal))
		if spec.Owner != "" {
			p.killReport += "; to allow more time, set shutdown.timeoutSeconds in the manifest (`slimfaas init` writes one)"
			p.manager.ReportToUser(spec.Owner, p.killReport)
		}
	}
	t.kill()
	t.awaitFollowers()
	if len(t.spared) > 0 {
		p.manager.ReportToUser(spec.Owner, describeSpared(t.spared))
	}
	select {
	case <-p.exited:
	case <-p.manager.quit: // the process survived SIGKILL, which Manager.Close reports as an error
	}
	// p's mark is an environment variable that its descendants inherit. Once the mark is released, the
	// manager kills any process that still has it.
	p.manager.releaseMark(p)
	close(p.done)
}

// processTree tracks a process, its process group and its descendants during a shutdown.
type processTree struct {
	root    *Process
	members map[int]procInfo // alive at the last refresh, by pid
	scope   *stopScope       // nil if no process is spared
	spared  map[int]procInfo // the detached processes at the last refresh, which are not members
	// signaled holds the start times of the processes that have had the stop signal, by pid.
	signaled map[int]uint64
	// groupIsEmpty is set once the process group is empty. From then on, an unrelated group may reuse its ID.
	groupIsEmpty bool

	containerClients []containerClient // as of the start of the shutdown
}

// addOutsideListeners adds a server that a daemon outside the tree, such as Gradle's, runs for the command. Only the
// record has its processes, and sweepLoop would spare them with the daemon.
func (t *processTree) addOutsideListeners() {
	t.refresh()
	t.root.recordMu.Lock()
	outside := maps.Clone(t.root.recordedMembers)
	t.root.recordMu.Unlock()
	maps.DeleteFunc(outside, func(pid int, info procInfo) bool {
		return t.members[pid].pid != 0 || t.spared[pid].pid != 0 || !isAlive(pid, info.startTicks)
	})
	t.scope.claimListeners(outside)
	for pid, info := range outside {
		if t.scope.sessions[info.sessionID] {
			t.members[pid] = info
		}
	}
}

// terminate sends the stop signal and waits for the tree to exit. It reports whether the grace period ran out.
//
// As in a container, a living parent stops its own children: Celery lets them finish their tasks, and PostgreSQL stops
// them in order.
func (t *processTree) terminate(gracePeriod time.Duration) (graceExpired bool) {
	if !t.refresh() {
		return false
	}
	t.signaled = map[int]uint64{}
	if len(t.members) == 0 && t.root.startTicks == 0 { // there is no process table, as in a chroot without /proc
		t.sendStopSignal(-t.root.PID)
	} else if !t.groupIsEmpty {
		_ = syscall.Kill(-t.root.PID, syscall.SIGCONT) // a parent cannot stop a child that is suspended
	}
	lastChanceTimer := time.NewTimer(gracePeriod - min(lastChance, gracePeriod/2))
	defer lastChanceTimer.Stop()
	deadline := time.NewTimer(gracePeriod)
	defer deadline.Stop()
	exited := t.root.exited
	var resume <-chan struct{}
	for polls := 1; ; polls++ {
		interval := backoff.Delay(polls, minPollInterval, maxPollInterval)
		t.signalOrphans()
		select {
		case <-lastChanceTimer.C:
			t.refresh()
			t.addForkedWorkers()
			for _, pid := range slices.Sorted(maps.Keys(t.members)) {
				t.signalThroughWrappers(t.members[pid])
			}
		case <-t.root.killRequested:
			return false
		// Manager.Close has begun, which ends all grace periods.
		case <-t.root.manager.closing:
			return false
		case <-deadline.C:
			postponed := t.root.postponedKill.Swap(nil)
			if postponed == nil {
				return t.refresh() && len(t.members) > 0
			}
			postponed.onOverdue()
			resume = postponed.resume
		case <-resume:
			resume = nil
			deadline.Reset(gracePeriod)
		case <-exited:
			exited = nil
		case <-time.After(interval):
		}
		if !t.refresh() {
			return false
		}
	}
}

// addForkedWorkers takes back the spared processes that are copies of a member, which may be waiting for them.
// PostgreSQL's backends have their own sessions, so they look detached if its output is discarded.
func (t *processTree) addForkedWorkers() {
	for pid, info := range t.spared {
		if _, hasParent := t.members[info.parentPID]; hasParent && info.isFork {
			t.members[pid] = info
			delete(t.spared, pid)
		}
	}
}

// signalOrphans signals the members that have no parent in the tree to stop them, which includes the started process.
func (t *processTree) signalOrphans() {
	for _, info := range t.members {
		if _, hasParent := t.members[info.parentPID]; !hasParent {
			t.signalThroughWrappers(info)
		}
	}
}

// signalThroughWrappers sends the stop signal to a process that has not had it yet and, if that is a wrapper, to its
// children. The wrapper is first, so that a script does not go on to its next command. What it starts afterwards, as
// in a trap, and what it has moved to another process group, is left to it.
func (t *processTree) signalThroughWrappers(info procInfo) {
	if t.wasSignaled(info) {
		return
	}
	t.signaled[info.pid] = info.startTicks
	argv := readArgv(info.pid) // the signal may end the process
	t.sendStopSignal(info.pid)
	if !isWrapper(argv) {
		return
	}
	for _, child := range t.members {
		if child.parentPID == info.pid && child.groupID == info.groupID {
			t.signalThroughWrappers(child)
		}
	}
}

func (t *processTree) wasSignaled(info procInfo) bool {
	startTicks, ok := t.signaled[info.pid]
	return ok && startTicks == info.startTicks // otherwise the pid has been reused
}

// sendStopSignal signals a process or, if pid is negative, a group. SIGCONT lets a suspended process handle it.
func (t *processTree) sendStopSignal(pid int) {
	_ = syscall.Kill(pid, t.root.stopSignal)
	_ = syscall.Kill(pid, syscall.SIGCONT)
}

// kill sends SIGKILL to what is left, and waits a bounded time for it to exit.
func (t *processTree) kill() {
	deadline := time.Now().Add(killTimeout)
	for (len(t.members) > 0 || !t.groupIsEmpty) && time.Now().Before(deadline) {
		if !t.groupIsEmpty {
			_ = syscall.Kill(-t.root.PID, syscall.SIGKILL)
		}
		for pid := range t.members {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(minPollInterval)
		t.refresh()
	}
}

// refresh updates the members, and reports whether any process is still running. Known members are remembered
// by pid and start time, because a process can leave the group, lose its parent, and overwrite the
// environment variables that identify it (its mark), as servers that set their process title do.
func (t *processTree) refresh() bool {
	t.groupIsEmpty = t.groupIsEmpty || errors.Is(syscall.Kill(-t.root.PID, 0), syscall.ESRCH)
	candidates := t.root.listPossibleDescendants()
	// A process that is being reparented can be missing from the candidates. A spared one is needed too, because
	// others may be detached only through it.
	for _, known := range []map[int]procInfo{t.members, t.spared} {
		for pid := range known {
			if info, err := readProcess(pid); err == nil {
				candidates = append(candidates, info)
			}
		}
	}
	// The members are the live candidates that match, and their live descendants.
	t.members = withDescendants(candidates, func(info procInfo) bool {
		recorded, known := t.members[info.pid]
		return (known && recorded.startTicks == info.startTicks) || t.inGroup(info) || t.root.isMarkedAsDescendant(info.pid)
	})
	if t.scope != nil {
		t.spareDetached(candidates)
	}
	return len(t.members) > 0 || !t.groupIsEmpty
}

func (t *processTree) inGroup(info procInfo) bool {
	return !t.groupIsEmpty && info.groupID == t.root.PID
}

// describeProcesses lists the first few processes, for example "node (pid 4711), sh (pid 4712)".
func describeProcesses(procs map[int]procInfo) string {
	const maxListed = 3
	var listed []string
	for i, pid := range slices.Sorted(maps.Keys(procs)) {
		if i == maxListed {
			return fmt.Sprintf("%s and %d more", strings.Join(listed, ", "), len(procs)-maxListed)
		}
		listed = append(listed, fmt.Sprintf("%s (pid %d)", printable.Escape(procs[pid].name), pid))
	}
	return strings.Join(listed, ", ")
}
