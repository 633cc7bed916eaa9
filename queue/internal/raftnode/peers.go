package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// Another node is asked after askEvery while all is well, and after askSoon while this node has no vote. See calm.
	askEvery = time.Second
	askSoon  = 50 * time.Millisecond
	// The membership is looked at for nodes to ask: each meetEvery while something is going on, else each meetSeldom.
	meetEvery  = 100 * time.Millisecond
	meetSeldom = time.Second
	// keepEvery is how often the answers of the others are saved.
	keepEvery = 5 * time.Second
	// maxSkew is how far the clocks of two nodes may differ before there is a warning.
	maxSkew = 2 * time.Second
	// peersFile keeps the answers of the others in the data directory.
	peersFile = "peers"
)

// peers is what this node and the other members know of each other. Package admission decides what follows from that.
// peers asks the questions, and carries out the decisions. addresses.members says who is a member.
type peers struct {
	node     *Node
	silences silences
	calm     calm
	clocks   peerClocks
	stirred  notify.Signal // the membership may have changed, or a leader has called: see meet

	mu    sync.Mutex // guards rules and met
	rules admission.Node
	met   []admission.Seat // the membership that setMembers took over last

	// encoding is the newest version of commands that this node and all others can read; 0: nobody has looked yet.
	encoding atomic.Uint32
	// kinds are the durable kinds that this node and all others know; nil: nobody has looked yet.
	kinds atomic.Pointer[map[string]uint8]
}

// oldestEncoding counts for a node that does not say what it can read.
const oldestEncoding = raftcmd.VersionCallers - 1

func newPeers(n *Node) *peers {
	p := &peers{node: n, stirred: notify.New(), rules: admission.Node{Name: n.config.Name, Dir: n.config.Dir}}
	raw, err := os.ReadFile(p.path())
	if err != nil {
		return p
	}
	if err := json.Unmarshal(raw, &p.rules.Remembered); err != nil {
		n.log.Warn("what the other nodes said before cannot be read; they will say it again", "err", err)
	}
	return p
}

// seats returns all members, this node included.
func (p *peers) seats() []admission.Seat {
	members := p.node.where.members()
	seats := make([]admission.Seat, len(members))
	for i, m := range members {
		seats[i] = admission.Seat{Name: m.Name, Voter: m.Voter}
	}
	return seats
}

// decide lets f decide something with the newest membership. Every message of a leader passes here, so here a follower
// notices that the membership has changed.
func (p *peers) decide(f func(rules *admission.Node)) {
	seats := p.seats()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(seats, p.met) {
		p.stirred.Send()
	}
	p.rules.Members = seats
	f(&p.rules)
}

// state is this node's state.
func (p *peers) state() admission.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rules.State
}

func (p *peers) become(s admission.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules.Become(s)
}

// voters returns the other voters, and how many voters are a majority.
func (p *peers) voters() (others []string, majority int) {
	p.decide(func(rules *admission.Node) { others, majority = rules.Voters(), rules.Majority() })
	return others, majority
}

// setMembers takes over the membership, and finds out what all members can read.
func (p *peers) setMembers(seats []admission.Seat) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.met = seats
	p.rules.SetMembers(seats)
	p.agree()
}

// agree finds out what all members can read. The caller holds mu.
func (p *peers) agree() {
	all, allKinds := byte(raftcmd.Version), kindVersions()
	for _, other := range p.rules.Peers {
		all = min(all, max(other.Encoding, oldestEncoding))
		allKinds = common(allKinds, other.Kinds)
	}
	p.encoding.Store(uint32(all))
	p.kinds.Store(&allKinds)
}

// Encoding is the newest version of commands that every member can read, as far as this node knows. For a member that
// is down, its last word counts. An entry of a newer version would stop the members that do not know it.
func (n *Node) Encoding() byte { return max(byte(n.peers.encoding.Load()), oldestEncoding) }

func (p *peers) path() string { return filepath.Join(p.node.config.Dir, peersFile) }

// status is what this node tells the others about itself.
func (p *peers) status() admission.Status {
	n := p.node
	space := n.disk.Space()
	s := admission.Status{
		Cluster: n.cluster(), State: p.state().String(), DiskPercent: space.Used, DiskLevel: uint8(n.disk.Level()),
		UnixMs: n.config.Clock().UnixMilli(), Life: n.lifeID, Encoding: raftcmd.Version, Kinds: kindVersions(),
	}
	s.Address, _, _ = decodeAddress(n.filter.LocalAddr())
	if r := n.where.raft.Load(); r != nil {
		s.Progress = admission.Progress{Term: r.CurrentTerm(), Commit: r.CommitIndex()}
	}
	return s
}

// answer answers another node's status with that of this node. Both travel in a pre-vote for term 0, which Raft itself
// never sends. So the connection between nodes needs no second protocol.
func (p *peers) answer(q *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	own := p.status()
	own.Asker = p.node.where.suffrage(string(q.ID))
	var said admission.Status
	if err := json.Unmarshal(q.Addr, &said); err == nil {
		if !said.OtherCluster(own) {
			p.silences.hear(string(q.ID))
		}
		p.calm.asked(string(q.ID), said)
		if p.clocks.hasJumped(string(q.ID), said.UnixMs) {
			p.calm.reset(string(q.ID))
		}
		p.decide(func(rules *admission.Node) {
			if said.OtherCluster(own) && said.Address != "" && rules.Alone() {
				// The other node may now see this one as part of another cluster. Its leader then sends nothing here.
				p.node.filter.caller.Store(&Member{Name: string(q.ID), RaftAddress: said.Address})
				p.stirred.Send()
			}
			own.Known = rules.Asked(string(q.ID), own, said)
			p.agree()
		})
	}
	header := p.node.filter.header()
	header.Addr, _ = json.Marshal(own) // cannot fail with these fields
	return &raft.RequestPreVoteResponse{RPCHeader: header, Term: own.Term}
}

// meet asks each other node, from the moment when this node knows of it until it is no member any more, or this node
// stops.
func (p *peers) meet(life context.Context) {
	asked := map[string]context.CancelFunc{}
	var asking sync.WaitGroup
	defer asking.Wait()
	// Raft tells a leader of each member that comes or goes. The observer wants no more than that moment.
	observer := raft.NewObserver(nil, false, func(*raft.Observation) bool {
		p.stirred.Send()
		return false
	})
	p.node.raft.RegisterObserver(observer)
	defer p.node.raft.DeregisterObserver(observer)
	whenStirred(life, p.stirred, p.node.config.meetSeldom, func() (soon bool) {
		seats := p.seats()
		p.setMembers(seats)
		for name, end := range asked {
			if !slices.ContainsFunc(seats, func(s admission.Seat) bool { return s.Name == name }) {
				end()
				delete(asked, name)
				p.silences.forget(name)
				p.clocks.forget(name)
			}
		}
		for _, s := range seats {
			if asked[s.Name] == nil && s.Name != p.node.config.Name {
				membership, end := context.WithCancel(life)
				asked[s.Name] = end
				p.silences.expect(s.Name)
				asking.Go(func() {
					defer end()
					p.ask(membership, s.Name)
				})
			}
		}
		unanswered := p.askCaller()
		return unanswered || p.state() != admission.Member
	})
}

// whenStirred calls look until ctx ends: at once, after each signal, and at notify.Due(rest). Two looks begin at least
// meetEvery apart. If look says soon, the next look follows after that time.
func whenStirred(ctx context.Context, stirred notify.Signal, rest time.Duration, look func() (soon bool)) {
	seldom := time.NewTimer(rest)
	defer seldom.Stop()
	for {
		earliest := time.Now().Add(meetEvery)
		if soon := look(); !soon {
			seldom.Reset(time.Until(notify.Due(rest)))
			select {
			case <-stirred:
			case <-seldom.C:
			case <-ctx.Done():
			}
		}
		if !notify.Pause(ctx, time.Until(earliest)) || ctx.Err() != nil {
			return
		}
	}
}

// askCaller asks a leader whose messages this node refuses: to which cluster does it belong, and what is this node
// there?
func (p *peers) askCaller() (unanswered bool) {
	leader := p.node.filter.caller.Load()
	if leader == nil {
		return false
	}
	must := false
	p.decide(func(rules *admission.Node) { must = rules.MustAsk(leader.Name) })
	if !must {
		return false
	}
	own := p.status()
	said, err := p.question(*leader, own)
	if err != nil {
		p.node.log.Debug("the leader that calls did not answer", "peer", leader.Name, "err", err)
		return true
	}
	p.node.filter.caller.CompareAndSwap(leader, nil) // until it, or another one, calls again
	var next admission.State
	p.decide(func(rules *admission.Node) {
		if next, err = rules.LeaderAnswered(leader.Name, own, said); next == rules.State {
			next = 0
		}
	})
	if err == nil && next == admission.New {
		p.node.log.Info("added to a cluster: its leader fills the data directory", "leader", leader.Name, "cluster", said.Cluster)
		err = p.node.enter(said.Cluster)
	}
	if err != nil {
		p.node.fail(err)
	}
	return false
}

// ask asks one node again and again, as long as it is a member.
func (p *peers) ask(membership context.Context, name string) {
	for {
		if err := p.askOnce(name); err != nil && membership.Err() == nil {
			p.node.log.Debug("node did not answer", "peer", name, "err", err)
		}
		pause := time.Until(notify.Due(askEvery))
		if is := p.state(); is != admission.Member && is != admission.Waiting { // a Waiting node depends on its leader, not on the others
			pause = askSoon
		}
		if !notify.Pause(membership, pause) {
			return
		}
	}
}

// question asks another node once, wherever it is.
func (p *peers) question(m Member, own admission.Status) (said admission.Status, err error) {
	header := p.node.filter.header()
	header.Addr, _ = json.Marshal(own) // cannot fail with these fields
	var response raft.RequestPreVoteResponse
	err = p.node.filter.NetworkTransport.RequestPreVote(raft.ServerID(m.Name), raft.ServerAddress(m.RaftAddress),
		&raft.RequestPreVoteRequest{RPCHeader: header}, &response)
	if err != nil {
		return said, err // the library says which step failed
	}
	if err := json.Unmarshal(response.Addr, &said); err != nil {
		return said, fmt.Errorf("reading the answer: %w", err)
	}
	return said, nil
}

func (p *peers) askOnce(name string) error {
	own := p.status()
	if p.calm.needless(p.node.config.Name, name, time.Now(), own) {
		return nil
	}
	began := p.node.config.Clock()
	said, err := p.exchangeStatus(name, own)
	if err != nil {
		return err
	}
	took := p.node.config.Clock().Sub(began)
	var foreign, skewed bool
	var skew time.Duration
	p.decide(func(rules *admission.Node) {
		if foreign, err = rules.Answered(name, own, said); err != nil || said.OtherCluster(own) {
			return
		}
		p.agree()
		p.silences.hear(name)
		p.calm.answered(name, time.Now(), own, said)
		if other := rules.Peers[name]; other != nil && said.UnixMs != 0 {
			skew = time.UnixMilli(said.UnixMs).Sub(began.Add(took / 2))
			was := other.Skewed
			other.Skew, other.Skewed = skew, skew.Abs() > maxSkew+took/2
			skewed = other.Skewed && !was
		}
	})
	switch {
	case err != nil:
		p.node.fail(err)
	case foreign:
		p.node.log.Error("a member is of another cluster: nothing is taken from it or sent to it. Give it its own data directory back, or have it rejoin",
			"peer", name, "cluster", own.Cluster, "says", said.Cluster)
	case skewed:
		p.node.log.Warn("clocks of two nodes differ: synchronize them. A node whose clock is too far from the others' does not lead",
			"peer", name, "skew", skew.String(), "tolerance", clockTolerance.String())
	}
	return nil
}

// count counts the other voters for which what is true.
func (p *peers) count(what func(*admission.Peer) bool) (n int) {
	p.decide(func(rules *admission.Node) { n = rules.Count(what) })
	return n
}

// anyRoomier says whether another node answers whose disk is not nearly full.
func (p *peers) anyRoomier() bool { return p.roomier() != "" }

// roomier is the best voter to hand over to: the one with the most room on its disk, among those whose clock lets
// them lead. Empty: none is below the limit.
func (p *peers) roomier() (name string) {
	best, skewed := 101.0, p.node.SkewedClocks()
	p.decide(func(rules *admission.Node) {
		for _, voter := range rules.Voters() {
			if skewed[voter] != 0 {
				continue
			}
			other := rules.Peers[voter]
			if other != nil && other.Answered && other.Last.State == admission.Member.String() && disk.Level(other.Last.DiskLevel) < disk.HandOver && other.Last.DiskPercent < best {
				name, best = voter, other.Last.DiskPercent
			}
		}
	})
	return name
}

// short says that so many other voters have reached this disk level that no majority is below it. This node checks its
// own disk first.
func (p *peers) short(level disk.Level) bool {
	others, majority := p.voters()
	full := p.count(func(o *admission.Peer) bool { return o.Answered && disk.Level(o.Last.DiskLevel) >= level })
	return len(others)+1-full < majority
}

// keep saves the answers of the others, until the node stops.
func (p *peers) keep(life context.Context) {
	tick := notify.NewTicker(keepEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-life.Done():
			return
		}
		if p.node.disk.Level() < disk.Halted {
			p.save()
			p.node.learnCluster()
		}
	}
}

func (p *peers) save() {
	p.mu.Lock()
	changed, kept := p.rules.Changed, p.rules.Memories()
	p.rules.Changed = false
	p.mu.Unlock()
	if !changed {
		return
	}
	raw, err := json.Marshal(kept)
	if err == nil {
		err = disk.Replace(p.path(), raw)
	}
	if err != nil {
		p.node.log.Warn("what the other nodes said was not written down", "err", err)
	}
}

// Skews returns how far the clocks of the other nodes are from this one's, by name, for all that have answered.
func (n *Node) Skews() map[string]time.Duration {
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	skews := map[string]time.Duration{}
	for name, other := range n.peers.rules.Peers {
		if other.Answered {
			skews[name] = other.Skew
		}
	}
	return skews
}

// cluster is the installation id, from the state machine or else from the identity.
func (n *Node) cluster() (id string) {
	n.View(func(m *fsm.Machine) { id = m.Installation() })
	if id == "" {
		id = n.identity.Load().Cluster
	}
	return id
}
