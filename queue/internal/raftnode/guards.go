package raftnode

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// diskEvery is how often the disk is looked at.
	diskEvery = time.Second
	// electionsWithin is the time in which elections are counted. From tooManyElections on the log has a warning.
	electionsWithin, tooManyElections = time.Minute, 5
)

// watchWrites makes a leader whose disk hangs go silent, as if it were cut off: its main loop is stuck in the write, so that it
// cannot hand over, while its heartbeats go on without it. The others elect; when the write comes back it follows.
func (n *Node) watchWrites() {
	muteAtLeast := 2 * n.config.ElectionTimeout // the others have elected by then, or there is nobody to
	var since time.Time
	n.watch.Follow(n.life, n.config.WriteTimeout, func(longest time.Duration) (alarmed bool) {
		switch hanging := longest > n.config.WriteTimeout; {
		case hanging && since.IsZero():
			since = time.Now()
			n.log.Error("a write to the data directory hangs", "for", longest.String(), "dir", n.config.Dir, "leading", n.IsLeader())
			if n.voters() > 1 { // else there is nobody who could lead instead
				n.filter.mute.Store(true)
				n.leadership.leave()
			}
		case !hanging && !since.IsZero() && longest == 0 && time.Since(since) > muteAtLeast && (!n.filter.mute.Load() || n.raft.State() != raft.Leader):
			n.log.Warn("writes to the data directory come back again", "after", time.Since(since).String())
			n.filter.mute.Store(false)
			since = time.Time{}
		}
		return !since.IsZero()
	})
}

// watchDisk looks at the space, and hands over where another node has more of it.
func (n *Node) watchDisk() {
	tick := notify.NewTicker(diskEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-n.life.Done():
			return
		}
		if err := n.disk.Check(); err != nil {
			n.log.Warn("the disk's space is not known", "err", err)
			continue
		}
		if n.disk.Level() < disk.HandOver || n.raft.State() != raft.Leader {
			continue
		}
		to := n.peers.roomier()
		if to == "" {
			continue // nobody is better off
		}
		n.log.Warn("disk nearly full: handing the leadership over", "to", to, "used_percent", int(n.disk.Space().Used))
		if err := n.handOver(n.life, to); err != nil {
			n.log.Warn("the leadership was not handed over", "to", to, "err", err)
		}
	}
}

// watchElections says when the nodes elect again and again. A leader that hears nothing from a majority for ElectionTimeout gives up,
// and on nodes that get too little processor time this happens although all of them live.
func (n *Node) watchElections() {
	tick := time.NewTicker(electionsWithin)
	defer tick.Stop()
	for before := n.raft.CurrentTerm(); ; {
		select {
		case <-tick.C:
		case <-n.life.Done():
			return
		}
		term := n.raft.CurrentTerm()
		if held := term - before; held >= tooManyElections {
			n.log.Warn("the queue elects a new leader again and again: give its nodes more processor time, a faster disk or network, or raise QUEUE_ELECTION_TIMEOUT",
				"elections", held, "within", electionsWithin.String(), "election_timeout", n.config.ElectionTimeout.String())
		}
		before = term
	}
}

// Refusal is why this node accepts no calls now: its own disk, or those of so many others that no majority has room. Empty:
// it accepts.
func (n *Node) Refusal() string {
	if n.disk.Level() >= disk.Refusing {
		return fmt.Sprintf("the disk of %s is %.0f %% full", n.config.Name, n.disk.Space().Used)
	}
	if n.peers.short(disk.Refusing) {
		return "the disks of most nodes are nearly full"
	}
	return ""
}

// LogFull says why the log takes no entries at all: this node's disk is full, or no majority has room. It returns ""
// if the log can grow.
func (n *Node) LogFull() string {
	if n.disk.Level() >= disk.Halted {
		return fmt.Sprintf("the disk of the queue node %s is %.0f %% full", n.config.Name, n.disk.Space().Used)
	}
	if n.peers.short(disk.Halted) {
		return "the disks of most queue nodes are full"
	}
	return ""
}

// Room is how many more bytes the disk takes before this node refuses calls.
func (n *Node) Room() int64 {
	space := n.disk.Space()
	return int64(max(0, n.config.Disk.Refuse-space.Used) / 100 * float64(space.Total))
}

// Disk as last looked at: its space, and how much of it is ballast.
func (n *Node) Disk() (space disk.Space, level disk.Level, ballast int64) {
	return n.disk.Space(), n.disk.Level(), n.disk.Ballast()
}

// Hanging is how long the longest write under way has taken, once that is too long; 0: none.
func (n *Node) Hanging() time.Duration {
	if longest := n.watch.Longest(); longest > n.config.WriteTimeout {
		return longest
	}
	return 0
}

// Votes says whether this node takes part in elections, and how it stands among the others.
func (n *Node) Votes() (votes bool, standing string) {
	_, votes = n.Member()
	is := n.peers.state()
	return votes && is.MayVote(), is.String()
}

// Trusted says whether what this node votes would count, were it a voter; if not, what it waits for.
func (n *Node) Trusted() (trusted bool, waitsFor string) {
	switch is := n.peers.state(); is {
	case admission.Empty:
		return false, "the data directory is empty: waits until all other nodes of the first start are up"
	case admission.Waiting:
		return false, "not a member yet: waits for `queue add` at a member"
	case admission.Refilling:
		if known, _ := n.Member(); !known {
			return false, "the leader has not begun to fill the data directory (has the cluster a member " + n.config.Name + "? `queue members`)"
		}
		return false, "the leader fills the data directory"
	case admission.Unconfirmed:
		return false, "waits until most nodes have said that the data directory is not an older copy"
	default:
		return true, ""
	}
}
