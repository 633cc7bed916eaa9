package fsm

import (
	"fmt"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// MaxKind is the highest number that a kind may have.
const MaxKind = 63

// Kind is one sort of durable facts beside calls: jobs, values, streams. Each kind has a package
// that defines the commands, how they change the state, the records, how records are read back, and
// what is forgotten when. The machine writes the records, includes them in the state's hash, and
// loads them after a restart, a snapshot or a restored backup. docs/extending.md shows how to add a
// kind.
type Kind struct {
	// Number is stored in the Raft log and in the state's file: 1 to MaxKind, never changed and
	// never used again.
	Number uint8
	// Name appears in errors and in messages between nodes.
	Name string
	// Version is the version of the commands that this program reads, from 1. The version grows
	// when commands get a new meaning or a new field. A proposer uses a new version only when every
	// member can read it (raftnode.Node.KindVersion).
	Version uint8
	// KnowsRecords says that the kind uses Entry.Add and Entry.Remove instead of Put and Delete. The
	// machine then needs no memory for the kind's records, which saves about 100 bytes a record.
	KnowsRecords bool
	// New gives the state before the first command.
	New func() KindState
}

// KindState is all that a machine keeps of a kind. The state must be equal on all nodes, and so
// follows from the commands alone: never from a clock, a setting or map order.
type KindState interface {
	// Apply carries out one command. What must last is put into the entry as records. The body's memory is valid during the call only.
	// A command that cannot be read or is not allowed changes nothing and says so in its result.
	Apply(e *Entry, body []byte) Result
	// Load restores a record written by Apply. Records come in the order of their keys. Their
	// memory is valid during the call only.
	Load(key, value []byte) error
	// Expired returns the body of a command that forgets what is no longer needed at this time (UTC
	// milliseconds), or nil if there is nothing. The leader proposes the command, and asks again at
	// once if the result says More.
	Expired(nowUnixMs int64) []byte
}

// KindChange is a kind's notification to the machine's watchers about a command.
type KindChange struct {
	Kind uint8 // the kind's number
	What any   // the argument of Entry.Changed
}

// StateOf returns the kind's state of type S, or the zero value if the machine does not keep the
// kind.
func StateOf[S KindState](m *Machine) (state S) {
	for _, k := range m.kinds {
		if s, ok := k.state.(S); ok {
			return s
		}
	}
	return state
}

// Entry is the Raft log entry of a kind's command. The methods are all that the command may do.
type Entry struct {
	application *application
	kind        uint8
}

// Index returns the entry's index. A later command has the same or a higher index.
func (e *Entry) Index() uint64 { return e.application.index }

// NowUnixMs is the machine's clock in UTC milliseconds. It goes back only as ClockRewinder describes.
func (e *Entry) NowUnixMs() int64 { return e.application.now }

// Put stores a record. Key and value are copied. Keys are private to the kind.
func (e *Entry) Put(key, value []byte) {
	e.application.put(BucketKind, e.key(key), append([]byte{}, value...))
}

// Delete removes a record, if present.
func (e *Entry) Delete(key []byte) { e.application.remove(BucketKind, e.key(key)) }

// Add stores a record under a key that has none. The method is for a kind with KnowsRecords.
func (e *Entry) Add(key, value []byte) { e.Put(key, value) }

// Remove removes the record that Add has stored with this key and this value.
func (e *Entry) Remove(key, value []byte) {
	e.application.Machine.hash -= recordHash(BucketKind, e.key(key), value)
	e.Delete(key)
}

// Next returns a sequence number that is higher than all before.
func (e *Entry) Next() uint64 {
	e.application.Machine.seq++
	return e.application.seq
}

// PutPart stores one part of large bytes under a number from Next, for raftnode.Node.Part. The
// memory of part belongs to the machine from now on.
func (e *Entry) PutPart(seq uint64, number uint32, part []byte) {
	e.application.put(BucketPayload, PartKey(seq, number), part)
}

// DeleteParts removes the parts that PutPart has stored.
func (e *Entry) DeleteParts(seq uint64, parts uint32) { e.application.removeParts(seq, parts) }

func (e *Entry) key(key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), e.kind), key...)
}

// PutPayload stores a copy of bytes that the kind does not want to have in memory. They are read by
// their sequence number (raftnode.Node.Payload), which the kind has to keep in a record.
func (e *Entry) PutPayload(payload []byte) (seq uint64) {
	a := e.application
	a.Machine.seq++
	a.put(BucketPayload, numberKey(a.seq), append([]byte{}, payload...))
	return a.seq
}

// DeletePayload removes a payload by the sequence number from PutPayload.
func (e *Entry) DeletePayload(seq uint64) { e.application.remove(BucketPayload, numberKey(seq)) }

// Accept accepts a call in the same entry, as if the command had been proposed by itself: the call
// exists if and only if the rest of the entry has happened.
func (e *Entry) Accept(c raftcmd.Accept) Result { return e.application.accept(c) }

// UseKey claims the idempotency key of an accept without accepting a call. A non-nil result means
// the key is known, is used for something else, or does not fit. With nil, the key is remembered
// from now on, and stands for the accept's ID.
func (e *Entry) UseKey(c raftcmd.Accept) *Result { return e.application.useKey(c) }

// Changed notifies the machine's watchers once the entry has been applied.
func (e *Entry) Changed(what any) {
	e.application.changes = append(e.application.changes, Change{Topic: TopicKind, Kind: &KindChange{Kind: e.kind, What: what}})
}

// keeper holds the state of a kind. The zero value stands for an unknown kind.
type keeper struct {
	name         string
	state        KindState
	knowsRecords bool
}

func keepers(kinds []Kind) (all [MaxKind + 1]keeper) {
	for _, k := range kinds {
		if k.Number == 0 || k.Number > MaxKind || all[k.Number].state != nil {
			panic(fmt.Sprintf("kind %q: the number %d is taken or not allowed", k.Name, k.Number))
		}
		all[k.Number] = keeper{name: k.Name, state: k.New(), knowsRecords: k.KnowsRecords}
	}
	return all
}

func (m *Machine) keeper(number uint8) keeper {
	if number > MaxKind {
		return keeper{}
	}
	return m.kinds[number]
}

// Readable says whether the machine keeps all kinds that a batch has commands for. Commands of
// unknown kinds must not be skipped, or the state would differ from the other nodes' state.
func (m *Machine) Readable(b raftcmd.Batch) error {
	for _, c := range b.Commands {
		if k, ok := c.(raftcmd.ToKind); ok && m.keeper(k.Kind).state == nil {
			return unknownKind(k.Kind)
		}
	}
	return nil
}

func unknownKind(number uint8) error {
	return fmt.Errorf("kind %d is not known to this program: run the one that wrote it, or a newer one", number)
}

func applyKinds(a *application, c raftcmd.Command) (r Result, known bool) {
	to, ok := c.(raftcmd.ToKind)
	if !ok {
		return Result{}, false
	}
	k := a.Machine.keeper(to.Kind)
	if k.state == nil { // see Readable
		return Result{Code: Invalid, Detail: unknownKind(to.Kind).Error()}, true
	}
	return k.state.Apply(&Entry{application: a, kind: to.Kind}, to.Body), true
}

func loadKinds(m *Machine, o Op) (known bool, err error) {
	if o.Bucket != BucketKind {
		return false, nil
	}
	if len(o.Key) == 0 {
		return true, errRecord
	}
	k := m.keeper(o.Key[0])
	if k.state == nil {
		return true, unknownKind(o.Key[0])
	}
	if err := k.state.Load(o.Key[1:], o.Value); err != nil {
		return true, fmt.Errorf("reading a record of kind %q: %w", k.name, err)
	}
	return true, nil
}

// Expired returns the commands that forget what no kind needs any more at this time, in UTC
// milliseconds.
func (m *Machine) Expired(nowUnixMs int64) (commands []raftcmd.Command) {
	for number, k := range m.kinds {
		if k.state == nil {
			continue
		}
		if body := k.state.Expired(nowUnixMs); body != nil {
			commands = append(commands, raftcmd.ToKind{Kind: uint8(number), Body: body})
		}
	}
	return commands
}
