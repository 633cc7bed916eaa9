package fsm

import (
	"encoding/binary"
	"slices"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Machine is the state: calls without their payloads, sessions, locks, history, overrides, and the durable kinds of other packages. Not
// safe for concurrent use; its owner locks. Two machines that applied the same entries are equal, and gave the same store operations.
type Machine struct {
	applied uint64
	now     int64  // highest proposer's clock seen since the last RewindClock, UTC milliseconds
	seq     uint64 // last sequence number given to an accepted call, a kept answer or an upload
	issued  uint64 // last session id or lock token

	hash     uint64 // sum of the records' hashes, except the meta state's
	payloads uint64 // sum of the hashes of all payloads there ever were
	sums     sums

	callState
	sessionState
	factState
	kinds [MaxKind + 1]keeper // by number
}

// section is a part of the state: commands and records that affect each other. Each section has
// separate files, and the machine knows a section only through this struct.
type section struct {
	// apply carries out a command. known is false for another section's command.
	apply func(a *application, c raftcmd.Command) (r Result, known bool)
	// load restores a record. known is false for another section's bucket.
	load func(m *Machine, o Op) (known bool, err error)
}

// sections lists the sections, busiest first.
var sections = [...]section{
	{applyCalls, loadCalls},
	{applySessions, loadSessions},
	{applyFacts, loadFacts},
	{applyKinds, loadKinds},
}

// New returns a machine in the state before the first entry. The machine keeps the given kinds in
// addition to calls and their related state.
func New(kinds ...Kind) *Machine {
	return &Machine{
		sums:         make(sums),
		callState:    newCallState(),
		sessionState: sessionState{sessions: make(map[uint64]*Session), names: make(map[string]uint64), locks: make(map[string]Lock)},
		factState:    factState{activity: make(map[string]int64), overrides: make(map[string]Override)},
		kinds:        keepers(kinds),
	}
}

// Apply carries out the commands of the entry with this index, in order. It returns a result per
// command, the changes for watchers, and the operations that bring the store to the new state.
// Indexes never decrease. The operations share the payloads' memory.
func (m *Machine) Apply(index uint64, b raftcmd.Batch) ([]Result, []Change, []Op) {
	m.applied = max(m.applied, index)
	m.now = max(m.now, b.NowUnixMs)
	n := len(b.Commands) // most commands change one call record and bring a payload
	a := application{
		Machine: m, index: index, results: make([]Result, 0, n), changes: make([]Change, 0, n), ops: make([]Op, 0, 2*n+2), touched: make([]*call, 0, n),
		memory: make([]byte, 0, n*memoryPerCommand),
	}
	for _, c := range b.Commands {
		a.results = append(a.results, a.apply(c))
	}
	a.flush()
	return a.results, a.changes, a.ops
}

// application is the machine while an entry is applied, together with the entry's output.
type application struct {
	*Machine
	index            uint64
	results          []Result
	changes          []Change
	ops              []Op
	touched          []*call // records that flushCalls writes
	touchedFunctions []*function
	memory           []byte // arena for keys and records
}

const (
	// memoryPerCommand is about what the keys and the record of a call take, in bytes.
	memoryPerCommand = 88
	// memoryPiece is how many more bytes are allocated when the estimate was too low.
	memoryPiece = 1 << 10
)

// take returns an empty slice of capacity n from the entry's memory.
func (a *application) take(n int) []byte {
	if cap(a.memory)-len(a.memory) < n {
		a.memory = make([]byte, 0, max(n, memoryPiece))
	}
	from := len(a.memory)
	a.memory = a.memory[:from+n]
	return a.memory[from : from : from+n]
}

// number is like numberKey, but uses the entry's memory.
func (a *application) number(n uint64) []byte { return binary.BigEndian.AppendUint64(a.take(8), n) }

func (a *application) apply(c raftcmd.Command) Result {
	for i := range sections {
		if r, known := sections[i].apply(a, c); known {
			return r
		}
	}
	return Result{Code: Invalid, Detail: "unknown command"}
}

// flush writes the records that are written once per entry.
func (a *application) flush() {
	a.flushCalls()
	a.put(BucketMeta, keyState, a.encodeState())
}

func (a *application) put(b Bucket, key, value []byte) {
	a.account(b, key, value)
	a.ops = append(a.ops, Op{Bucket: b, Key: key, Value: value})
}

func (a *application) remove(b Bucket, key []byte) {
	a.account(b, key, nil)
	a.ops = append(a.ops, Op{Bucket: b, Key: key})
}

// issue returns a number for a session or a lock: the entry's index or, if already issued, the next
// free number.
func (a *application) issue() uint64 {
	a.Machine.issued = max(a.index, a.Machine.issued+1)
	return a.Machine.issued
}

func numberKey(n uint64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, 8), n)
}

// sortedKeys returns a map's keys in order. Map order must not affect any output of the machine.
func sortedKeys[K interface{ ~string | ~uint64 }, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
