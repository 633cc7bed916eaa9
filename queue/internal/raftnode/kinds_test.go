package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// notes are a durable kind that only this file knows. A note has a name, a text, and an attachment with the same text. The note "told"
// brings a call with it.
var notes = fsm.Kind{Number: fsm.MaxKind, Name: "note", Version: 2, New: func() fsm.KindState { return &notebook{notes: map[string]note{}} }}

func init() { kinds = append(kinds, notes) }

type notebook struct{ notes map[string]note }

type note struct {
	text  string
	until int64  // UTC milliseconds
	seq   uint64 // of its attachment among the payloads
}

// writeNote: first letter 'w', then until (8 bytes), then name=text.
func writeNote(name, text string, until int64) []raftcmd.Command {
	body := binary.BigEndian.AppendUint64([]byte{'w'}, uint64(until))
	return []raftcmd.Command{raftcmd.ToKind{Kind: notes.Number, Body: append(body, name+"="+text...)}}
}

func (b *notebook) Apply(e *fsm.Entry, body []byte) fsm.Result {
	if bytes.Equal(body, []byte("tidy")) {
		for name, n := range b.notes { // each is deleted, in whatever order
			if n.until <= e.NowUnixMs() {
				delete(b.notes, name)
				e.Delete([]byte(name))
				e.DeletePayload(n.seq)
				return fsm.Result{More: true}
			}
		}
		return fsm.Result{}
	}
	if len(body) < 9 || body[0] != 'w' {
		return fsm.Result{Code: fsm.Invalid, Detail: "no command of notes"}
	}
	name, text, _ := bytes.Cut(body[9:], []byte("="))
	if known := e.UseKey(raftcmd.Accept{Function: "note", ID: idOf(e.Index()), AcceptOptions: raftcmd.AcceptOptions{
		Key: string(name), KeyUntilUnixMs: e.NowUnixMs() + 1e6,
	}}); known != nil {
		return *known
	}
	n := note{text: string(text), until: int64(binary.BigEndian.Uint64(body[1:])), seq: e.PutPayload(text)}
	b.notes[string(name)] = n
	e.Put(name, append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, n.seq), uint64(n.until)), text...))
	e.Changed(string(name))
	if string(name) == "told" {
		return e.Accept(raftcmd.Accept{ID: idOf(1000), Function: "teller", Payload: text})
	}
	return fsm.Result{Index: e.Index()}
}

func (b *notebook) Load(key, value []byte) error {
	if len(value) < 16 {
		return errors.New("note is too short")
	}
	b.notes[string(key)] = note{
		seq: binary.BigEndian.Uint64(value), until: int64(binary.BigEndian.Uint64(value[8:])), text: string(value[16:]),
	}
	return nil
}

func (b *notebook) Expired(nowUnixMs int64) []byte {
	for _, n := range b.notes {
		if n.until <= nowUnixMs {
			return []byte("tidy")
		}
	}
	return nil
}

// What a durable kind is promised: its facts are accepted, applied on every node, and there after a restart, on a node that was away
// until the log was cut, and in a cluster that was restored from a backup.
func TestADurableKindNeedsOneFile(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(config *Config) {
		config.SnapshotBytes, config.TrailingBytes, config.PayloadLogBytes = 1<<20, 64<<10, 64<<10
	})
	heardAll := func() {
		t.Helper()
		eventually(t, "word of all nodes to all nodes that they know notes", func() bool {
			return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.KindVersion("note") != 2 })
		})
	}
	heardAll()
	heard := make(chan any, 10)
	c.nodes[0].OnChange(func(_ uint64, changes []fsm.Change) {
		for _, change := range changes {
			if change.Topic == fsm.TopicKind {
				heard <- change.Kind.What
			}
		}
	})
	const forever = 1 << 60
	want := map[string]string{}
	put := func(name, text string) {
		t.Helper()
		if r := c.mustPropose(writeNote(name, text, forever))[0]; r.Code != fsm.OK {
			t.Fatalf("%s: %+v", name, r)
		}
		want[name] = text
	}
	check := func(where string) {
		t.Helper()
		c.settle() // equal hashes of all nodes
		for i, n := range c.nodes {
			if n == nil {
				continue
			}
			got := map[string]string{}
			var seq uint64
			n.View(func(m *fsm.Machine) {
				for name, note := range fsm.StateOf[*notebook](m).notes {
					got[name] = note.text
					seq = note.seq
				}
				if call, ok := m.Call(idOf(1000)); !ok || call.Function != "teller" {
					t.Errorf("%s: node %d has not the call that a note brought: %+v", where, i, call)
				}
			})
			if !maps.Equal(got, want) {
				t.Errorf("%s: node %d has %v, want %v", where, i, got, want)
			}
			if _, err := n.Payload(seq); err != nil {
				t.Errorf("%s: node %d has no attachment: %v", where, i, err)
			}
		}
	}
	put("told", "hello")
	put("a", "1")
	check("applied")
	if first, second := <-heard, <-heard; first != "told" || second != "a" {
		t.Errorf("heard of %v and %v", first, second)
	}
	if r := c.mustPropose(writeNote("a", "2", forever))[0]; !r.Repeated {
		t.Errorf("the key of a note: %+v", r)
	}
	if r := c.mustPropose([]raftcmd.Command{raftcmd.ToKind{Kind: notes.Number, Body: []byte("?")}})[0]; r.Code != fsm.Invalid {
		t.Errorf("nonsense: %+v", r)
	}

	for i := range c.nodes {
		c.kill(i)
	}
	for i := range c.nodes {
		c.start(i)
	}
	check("after a restart")

	heardAll()
	away := (c.leader() + 1) % 3
	c.kill(away)
	put("while one was away", "3")
	for i := range uint64(40) {
		c.mustPropose(accept(100+i, make([]byte, 100<<10)))
	}
	leader := c.nodes[c.leader()]
	eventually(t, "a cut log", func() bool {
		first, err := leader.logStore.FirstIndex()
		return err == nil && first > 10
	})
	c.start(away)
	check("after a snapshot")

	eventually(t, "votes of all", func() bool { // a restored node is told what the others remember
		voting, _ := c.nodes[away].Votes()
		return voting
	})
	c.restore()
	for i := range c.nodes {
		c.kill(i)
	}
	for i := range c.nodes {
		c.start(i)
	}
	c.leader()
	check("after a restored backup")
}

func TestAKindForgetsWhatIsOver(t *testing.T) {
	t.Parallel()
	m := fsm.New(notes)
	empty := m.Hash()
	apply := func(index uint64, commands []raftcmd.Command) fsm.Result {
		results, _, _ := m.Apply(index, raftcmd.Batch{NowUnixMs: 100, Commands: commands})
		return results[0]
	}
	apply(1, writeNote("soon", "x", 50))
	apply(2, writeNote("later", "y", 200))
	if m.Hash() == empty || len(m.Expired(49)) != 0 {
		t.Fatal("the hash is as before, or a note is over before its time")
	}
	if r := apply(3, m.Expired(100)); !r.More {
		t.Fatalf("a note was not forgotten: %+v", r)
	}
	if len(m.Expired(100)) != 0 || len(fsm.StateOf[*notebook](m).notes) != 1 {
		t.Fatal("the wrong notes are left")
	}
}

// A cluster is upgraded node by node: a command to a kind that one member does not know would end that member.
func TestAKindIsUsedWhenEveryMemberKnowsIt(t *testing.T) {
	t.Parallel()
	n := &Node{}
	n.peers = &peers{node: n}
	others := []admission.Seat{{Name: "a"}, {Name: "b"}}
	want := func(what string, version uint8) {
		t.Helper()
		if got := n.KindVersion("note"); got != version {
			t.Errorf("%s: version %d, want %d", what, got, version)
		}
		if err := n.understood(writeNote("a", "b", 0)); errors.Is(err, ErrNotYet) != (version == 0) {
			t.Errorf("%s: %v", what, err)
		}
	}
	say := func(name string, versions map[string]uint8) {
		n.peers.rules.Asked(name, admission.Status{}, admission.Status{State: admission.Member.String(), Life: "1", Kinds: versions})
		n.peers.setMembers(others)
	}
	want("before the first look", 0)
	n.peers.setMembers(nil)
	want("alone", 2)
	n.peers.setMembers(others)
	want("nobody was heard", 0)
	say("a", kindVersions())
	say("b", nil)
	want("one does not know it", 0)
	say("b", map[string]uint8{"note": 1})
	want("one knows an older version", 1)
	say("b", kindVersions())
	want("all know it", 2)
}

func TestAnEntryOfAnUnknownKindIsNotPassedOver(t *testing.T) {
	t.Parallel()
	m := fsm.New()
	if err := m.Readable(raftcmd.Batch{Commands: writeNote("a", "b", 0)}); err == nil {
		t.Error("the command of a kind that the machine does not keep can be read")
	}
	load := func(yield func(fsm.Op) error) error {
		return yield(fsm.Op{Bucket: fsm.BucketKind, Key: []byte{notes.Number, 'a'}, Value: make([]byte, 16)})
	}
	if _, err := fsm.Load(1, load); err == nil {
		t.Error("a record of a kind that the machine does not keep is passed over")
	}
	if _, err := fsm.Load(1, load, notes); err != nil {
		t.Error(err)
	}
}
