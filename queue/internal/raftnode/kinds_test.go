package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// noteKind is an example of a kind, defined entirely in this file. A note has a name, a text, and a payload with the
// same text. Writing the note named "notify" also queues a call.
var noteKind = fsm.Kind{
	Number:  fsm.MaxKind,
	Name:    "note",
	Version: 2,
	New:     func() fsm.KindState { return &notebook{notes: map[string]note{}} },
}

func init() { kinds = append(kinds, noteKind) }

// notebook is the state machine of noteKind. It holds the notes by name.
type notebook struct{ notes map[string]note }

type note struct {
	text        string
	expiresAtMs int64  // Unix time
	seq         uint64 // sequence number of its payload
}

// writeNoteCommands returns the command that writes a note: 'w', the expiry time (8 bytes), then name=text.
func writeNoteCommands(name, text string, expiresAtMs int64) []raftcmd.Command {
	body := binary.BigEndian.AppendUint64([]byte{'w'}, uint64(expiresAtMs))
	return []raftcmd.Command{raftcmd.KindCommand{Kind: noteKind.Number, Body: append(body, name+"="+text...)}}
}

// Apply runs a write command or the command "expire". HasMore in the result asks for "expire" to be repeated.
func (book *notebook) Apply(e *fsm.Entry, body []byte) fsm.Result {
	if bytes.Equal(body, []byte("expire")) {
		for name, n := range book.notes { // deletes one expired note per command
			if n.expiresAtMs <= e.NowUnixMs() {
				delete(book.notes, name)
				e.Delete([]byte(name))
				e.DeletePayload(n.seq)
				return fsm.Result{HasMore: true}
			}
		}
		return fsm.Result{}
	}
	if len(body) < 9 || body[0] != 'w' {
		return fsm.Result{Code: fsm.Invalid, Detail: "unknown note command"}
	}
	name, text, _ := bytes.Cut(body[9:], []byte("="))
	// The note's name serves as an idempotency key, so a second write is reported as a duplicate. ClaimKey
	// takes the key in the form of an Accept command, but queues no call.
	if earlierResult := e.ClaimKey(raftcmd.Accept{
		Function: "note",
		ID:       callID(e.Index()),
		AcceptOptions: raftcmd.AcceptOptions{
			Key:              string(name),
			KeyExpiresUnixMs: e.NowUnixMs() + 1e6,
		},
	}); earlierResult != nil {
		return *earlierResult
	}
	n := note{text: string(text), expiresAtMs: int64(binary.BigEndian.Uint64(body[1:])), seq: e.PutPayload(text)}
	book.notes[string(name)] = n
	e.Put(name, append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, n.seq), uint64(n.expiresAtMs)),
		text...))
	// The name reaches the node's OnChange callbacks as an event.
	e.Notify(string(name))
	if string(name) == "notify" {
		return e.AcceptCall(raftcmd.Accept{ID: callID(1000), Function: "notifier", Payload: text})
	}
	return fsm.Result{IssuedID: e.Index()}
}

func (book *notebook) Load(key, value []byte) error {
	if len(value) < 16 {
		return errors.New("note is too short")
	}
	book.notes[string(key)] = note{
		seq:         binary.BigEndian.Uint64(value),
		expiresAtMs: int64(binary.BigEndian.Uint64(value[8:])),
		text:        string(value[16:]),
	}
	return nil
}

// CleanupCommand returns the command that deletes expired notes, or nil if there are none.
func (book *notebook) CleanupCommand(nowUnixMs int64) []byte {
	for _, n := range book.notes {
		if n.expiresAtMs <= nowUnixMs {
			return []byte("expire")
		}
	}
	return nil
}

// A kind's records are applied on every node. They survive a restart, reach a lagging node by snapshot, and
// are restored from a backup.
func TestCustomKindSurvivesRestartSnapshotAndRestore(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) {
			// Compact the log early, so that a lagging node needs a snapshot.
			config.SnapshotBytes = 1 << 20
			config.TrailingBytes = 64 << 10
			config.MaxPayloadLogBytes = 64 << 10
		})
		// KindVersion is the newest version of a kind's commands that every member can read.
		waitForKindSupport := func() {
			t.Helper()
			eventually(t, "all nodes to learn that their peers support the kind", func() bool {
				return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.KindVersion("note") != 2 })
			})
		}
		waitForKindSupport()
		kindEvents := make(chan any, 10)
		c.nodes[0].OnChange(func(_ uint64, changes []fsm.Change) {
			for _, change := range changes {
				if change.Topic == fsm.TopicKind {
					kindEvents <- change.KindChange.Event
				}
			}
		})
		const neverExpires = 1 << 60
		wantNotes := map[string]string{}
		putNote := func(name, text string) {
			t.Helper()
			if r := c.mustPropose(writeNoteCommands(name, text, neverExpires))[0]; r.Code != fsm.OK {
				t.Fatalf("result of writing note %q = %+v, want code OK", name, r)
			}
			wantNotes[name] = text
		}
		checkNotes := func(stage string) {
			t.Helper()
			c.waitForEqualStates() // compares the state hashes of all nodes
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
					if call, ok := m.Call(callID(1000)); !ok {
						t.Errorf("%s: node %d lacks the call queued by a note", stage, i)
					} else if call.Function != "notifier" {
						t.Errorf("%s: function of the note's call on node %d = %q, want notifier", stage, i, call.Function)
					}
				})
				if !maps.Equal(got, wantNotes) {
					t.Errorf("%s: node %d has %v, want %v", stage, i, got, wantNotes)
				}
				if _, err := n.Payload(seq); err != nil {
					t.Errorf("%s: node %d has no attachment: %v", stage, i, err)
				}
			}
		}
		putNote("notify", "hello")
		putNote("a", "1")
		checkNotes("applied")
		for i, want := range []string{"notify", "a"} {
			if got := <-kindEvents; got != want {
				t.Errorf("note of change %d = %v, want %s", i+1, got, want)
			}
		}
		if r := c.mustPropose(writeNoteCommands("a", "2", neverExpires))[0]; !r.IsDuplicate {
			t.Errorf("result of writing a note again = %+v, want a duplicate", r)
		}
		if r := c.mustPropose([]raftcmd.Command{raftcmd.KindCommand{Kind: noteKind.Number, Body: []byte("?")}})[0]; r.Code !=
			fsm.Invalid {
			t.Errorf("result of a malformed command = %+v, want code %v", r, fsm.Invalid)
		}

		for i := range c.nodes {
			c.kill(i)
		}
		for i := range c.nodes {
			c.start(i)
		}
		checkNotes("after a restart")

		waitForKindSupport()
		lagging := (c.waitForLeader() + 1) % 3
		c.kill(lagging)
		putNote("while one was away", "3")
		for i := range uint64(40) {
			c.mustPropose(acceptCallCommands(100+i, make([]byte, 100<<10)))
		}
		leader := c.nodes[c.waitForLeader()]
		eventually(t, "log compaction", func() bool {
			first, err := leader.diskLog.FirstIndex()
			return err == nil && first > 10
		})
		c.start(lagging)
		checkNotes("after a snapshot")

		eventually(t, "votes of all", func() bool { // wait until the restarted node may vote again
			voting, _ := c.nodes[lagging].VotingStatus()
			return voting
		})
		c.restoreFromBackup()
		for i := range c.nodes {
			c.kill(i)
		}
		for i := range c.nodes {
			c.start(i)
		}
		c.waitForLeader()
		checkNotes("after a restored backup")
	})
}

func TestKindDeletesExpiredRecords(t *testing.T) {
	t.Parallel()
	m := fsm.New(noteKind)
	emptyHash := m.Hash()
	apply := func(index uint64, commands []raftcmd.Command) fsm.Result {
		results, _, _ := m.Apply(index, raftcmd.Batch{NowUnixMs: 100, Commands: commands})
		return results[0]
	}
	apply(1, writeNoteCommands("soon", "x", 50))
	apply(2, writeNoteCommands("later", "y", 200))
	if m.Hash() == emptyHash {
		t.Fatal("writing two notes did not change the state hash")
	}
	if got := m.CleanupCommands(49); len(got) != 0 {
		t.Fatalf("cleanup commands before any note expires = %v, want none", got)
	}
	if r := apply(3, m.CleanupCommands(100)); !r.HasMore {
		t.Fatalf("result of deleting the expired note = %+v, want HasMore", r)
	}
	if got := m.CleanupCommands(100); len(got) != 0 {
		t.Fatalf("cleanup commands after the cleanup = %v, want none", got)
	}
	if notes := fsm.StateOf[*notebook](m).notes; len(notes) != 1 {
		t.Fatalf("notes after the cleanup = %v, want one", notes)
	}
}

// A node stops when it meets a command of a kind that it does not know. Clusters are upgraded one node at a
// time, so proposers must be able to tell whether all members know the kind.
func TestKindRequiresSupportFromAllMembers(t *testing.T) {
	t.Parallel()
	n := &Node{}
	n.peerCoordinator = &peerCoordinator{node: n}
	others := []admission.Server{{Name: "a"}, {Name: "b"}}
	wantVersion := func(situation string, version uint8) {
		t.Helper()
		if got := n.KindVersion("note"); got != version {
			t.Errorf("%s: KindVersion() = %d, want %d", situation, got, version)
		}
	}
	// reportVersions simulates a status request in which the named peer reports its kind versions. The empty
	// Status argument stands for this node's own. setMembers then recomputes the versions that all members
	// share.
	reportVersions := func(name string, versions map[string]uint8) {
		n.peerCoordinator.admission.HandleStatusRequest(name, admission.Status{}, admission.Status{
			State:        admission.Admitted.String(),
			Incarnation:  "1",
			KindVersions: versions,
		})
		n.peerCoordinator.setMembers(others)
	}
	wantVersion("before the membership is known", 0)
	n.peerCoordinator.setMembers(nil)
	wantVersion("no other members", 2)
	n.peerCoordinator.setMembers(others)
	wantVersion("no peer has reported", 2)
	reportVersions("a", kindVersions())
	reportVersions("b", nil)
	wantVersion("one peer does not know the kind", 0)
	reportVersions("b", map[string]uint8{"note": 1})
	wantVersion("one peer knows an older version", 1)
	reportVersions("b", kindVersions())
	wantVersion("all peers know the newest version", 2)
	n.peerCoordinator.admission.FormerPeers = map[string]admission.PeerRecord{
		"c": {Incarnation: "1", KindVersions: map[string]uint8{"note": 1}},
	}
	n.peerCoordinator.setMembers([]admission.Server{{Name: "c"}})
	wantVersion("an older member is known from before the restart", 1)
}

func TestMemberThatIsTooOldGetsNoMessages(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leaderIndex := c.waitForLeader()
		leader, member := c.nodes[leaderIndex], c.nodes[(leaderIndex+1)%3]
		name := member.config.Name
		for _, tc := range []struct {
			job, stream uint8
			want        error
		}{
			{job: 4, stream: 3, want: admission.ErrTooOld},
			{job: 5, stream: 5},
			{job: 5, stream: 4, want: admission.ErrTooOld},
		} {
			status := member.peerCoordinator.ownStatus()
			status.KindVersions[job.Kind.Name] = tc.job
			status.KindVersions[stream.Kind.Name] = tc.stream
			request := &raft.RequestPreVoteRequest{RPCHeader: member.peerCoordinator.statusHeader(leader.config.Name, status)}
			leader.gate.HandleStatusRequest(request)
			if got := leader.gate.CheckOutgoing(raft.ServerID(name)); !errors.Is(got, tc.want) {
				t.Errorf("CheckOutgoing() with the versions %d and %d = %v, want %v", tc.job, tc.stream, got, tc.want)
			}
		}
		eventually(t, "the member's real status to end the refusal", func() bool {
			return leader.gate.CheckOutgoing(raft.ServerID(name)) == nil
		})
	})
}

func TestUnknownKindIsAnError(t *testing.T) {
	t.Parallel()
	m := fsm.New()
	if err := m.CheckKinds(raftcmd.Batch{Commands: writeNoteCommands("a", "b", 0)}); err == nil {
		t.Error("a command of an unknown kind was accepted")
	}
	load := func(yield func(fsm.Op) error) error {
		return yield(fsm.Op{Bucket: fsm.BucketKindRecords, Key: []byte{noteKind.Number, 'a'}, Value: make([]byte, 16)})
	}
	// 1 is the index of the last applied log entry.
	if _, err := fsm.Load(1, load); err == nil {
		t.Error("a record of an unknown kind was ignored")
	}
	if _, err := fsm.Load(1, load, noteKind); err != nil {
		t.Errorf("Load() of a record of a known kind failed: %v", err)
	}
}
