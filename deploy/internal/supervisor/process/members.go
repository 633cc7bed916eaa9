package process

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// membersSuffix ends the name of the file, beside the pid file, that holds a process's memberRecord.
const membersSuffix = ".members"

// The members of a user's process are recorded after firstRecordDelay, and then at doubling intervals up to
// lastRecordDelay. That covers helper processes and jobs, which never become ready.
const (
	firstRecordDelay = time.Second
	lastRecordDelay  = time.Minute
)

// memberRecord identifies the descendants of a process. The next supervisor cannot recognize them otherwise if their
// shell has died and they have overwritten their environment, as Redis does.
type memberRecord struct {
	BootID          string         `json:"bootId"` // start times repeat after a reboot
	StartTicksByPID map[int]uint64 `json:"startTicks"`
	SessionID       int            `json:"sessionId,omitempty"` // Manager.sessionID
	Ports           []int          `json:"ports,omitempty"`
}

// RecordMembersSoon stores the pids and start times of p's process group and descendants, for KillLeftovers. The
// search takes milliseconds of CPU time, so it leaves a moment to the calls that have waited for p.
func (p *Process) RecordMembersSoon() { time.AfterFunc(firstRecordDelay, p.recordMembers) }

// RecordDescendants adds processes that TreePIDs has just returned to that record, without a search.
func (p *Process) RecordDescendants(pids []int) {
	p.updateRecord(func() map[int]procInfo {
		members := map[int]procInfo{}
		maps.Copy(members, p.recordedMembers)
		for _, pid := range pids {
			if info, err := readProcess(pid); err == nil {
				members[pid] = info
			}
		}
		return members
	})
}

func (p *Process) recordMembers() {
	p.updateRecord(func() map[int]procInfo {
		tree := &processTree{root: p, members: p.recordedMembers}
		tree.refresh()
		return tree.members
	})
}

// updateRecord stores what findMembers returns, which may read p.recordedMembers.
func (p *Process) updateRecord(findMembers func() map[int]procInfo) {
	p.recordMu.Lock()
	defer p.recordMu.Unlock()
	select {
	case <-p.exited: // its shutdown has begun, and the group's ID may be reused
		return
	default:
	}
	members := findMembers()
	delete(members, p.PID) // it has the pid file
	ports := p.ownPorts()
	isSame := maps.EqualFunc(members, p.recordedMembers, func(a, b procInfo) bool { return a.startTicks == b.startTicks })
	if isSame && (len(members) == 0 || slices.Equal(ports, p.recordedPorts)) {
		return
	}
	record := memberRecord{
		BootID:          bootID(),
		StartTicksByPID: map[int]uint64{},
		SessionID:       p.manager.sessionID,
		Ports:           ports,
	}
	for pid, info := range members {
		record.StartTicksByPID[pid] = info.startTicks
	}
	text, _ := json.Marshal(record) // its types always encode
	if err := atomicfile.Write(p.membersPath(), text); err != nil {
		p.manager.opts.Log.Error("recording child processes failed", "process", p.Name, "err", err)
		return
	}
	p.recordedMembers, p.recordedPorts = members, ports
}

// membersPath has the pid, because a process may still be stopping when the next one of its name starts.
func (p *Process) membersPath() string {
	return filepath.Join(p.manager.opts.PidDir, p.Name+"."+strconv.Itoa(p.PID)+membersSuffix)
}

// recordMembersWhileStarting calls recordMembers at growing intervals, until p exits or has run for a while.
func (p *Process) recordMembersWhileStarting() {
	for delay := firstRecordDelay; delay <= lastRecordDelay; delay *= 2 {
		select {
		case <-p.done:
			return
		case <-time.After(delay):
			p.recordMembers()
		}
	}
}

// removeMemberRecord deletes the record of a process whose shutdown is complete.
func (p *Process) removeMemberRecord() {
	p.recordMu.Lock()
	defer p.recordMu.Unlock()
	if p.recordedMembers != nil {
		_ = os.Remove(p.membersPath()) // a record that stays matches no process
	}
}

// readMemberRecord returns the zero value if the record is invalid, or from another boot.
func readMemberRecord(path string) (record memberRecord) {
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &record) != nil || record.BootID == "" || record.BootID != bootID() {
		return memberRecord{}
	}
	return record
}
