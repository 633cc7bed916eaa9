package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Machine is the replicated state: async calls (without their payloads), the sessions of edges and scalers, locks,
// overrides (replica counts set by an operator) and the state of the registered kinds. The store holds this state on
// disk as key-value pairs, called records. Two machines that have applied the same entries are equal and have produced
// the same operations on the store.
//
// A Machine is not safe for concurrent use.
type Machine struct {
	// appliedIndex is the Raft log index of the last applied entry.
	appliedIndex uint64
	// nowMs is the machine's clock, in Unix milliseconds. It advances to the timestamp of each applied entry,
	// and goes back only through an explicit command that corrects it.
	nowMs     int64
	lastSeq   uint64 // last sequence number given to a call, a retained response or an upload
	lastToken uint64 // last session ID or lock token issued

	// The hashes let nodes check that their states are equal. Deleting a payload does not change
	// payloadHashSum.
	recordHashSum  uint64 // sum of the hashes of all records except payloads and the metadata record
	payloadHashSum uint64 // sum of the hashes of all payloads ever stored
	recordHashes   recordHashMap

	callState
	sessionState
	scalerState
	kinds [MaxKind + 1]kindInstance // indexed by Kind.Number
	// callOwners holds the numbers of the kinds that implement CallOwner, in ascending order.
	callOwners   []uint8
	callWatchers []uint8 // likewise for CallWatcher
}

// subsystem holds the handlers for one group of related commands and their records.
type subsystem struct {
	// apply executes a command. handled is false if the command belongs to another subsystem.
	apply func(a *applier, c raftcmd.Command) (r Result, handled bool)
	// load restores a record. handled is false if its bucket belongs to another subsystem.
	load func(m *Machine, o Op) (handled bool, err error)
}

// subsystems lists the subsystems in the order in which they are tried, busiest first.
var subsystems = [...]subsystem{
	{applyCallCommand, loadCallRecord},
	{applySessionCommand, loadSessionRecord},
	{applyScalerCommand, loadScalerRecord},
	{applyKindCommand, loadKindRecord},
}

// New returns an empty machine that hosts the given kinds in addition to its built-in state.
func New(kinds ...Kind) *Machine {
	m := &Machine{
		recordHashes: make(recordHashMap),
		callState:    newCallState(),
		sessionState: sessionState{
			sessions:       make(map[uint64]*Session),
			sessionsByName: make(map[string]uint64),
			locks:          make(map[string]Lock),
		},
		scalerState: scalerState{
			lastActivityMs: make(map[string]int64),
			overrides:      make(map[string]Override),
			hostOverrides:  make(map[string]Override),
		},
		kinds: instantiateKinds(kinds),
	}
	for number, k := range m.kinds {
		if _, ok := k.state.(CallOwner); ok {
			m.callOwners = append(m.callOwners, uint8(number))
		}
		if _, ok := k.state.(CallWatcher); ok {
			m.callWatchers = append(m.callWatchers, uint8(number))
		}
	}
	return m
}

// Apply executes the commands of the log entry with the given index, in order. It returns one result per
// command, the changes for watchers, and the operations that bring the store to the new state. The operations
// alias the payloads in b. index must not be lower than in the previous call.
func (m *Machine) Apply(index uint64, b raftcmd.Batch) ([]Result, []Change, []Op) {
	m.appliedIndex = max(m.appliedIndex, index)
	m.nowMs = max(m.nowMs, b.NowUnixMs)
	commandCount := len(b.Commands) // most commands change one call record and store one payload
	a := applier{
		Machine:    m,
		entryIndex: index,
		results:    make([]Result, 0, commandCount),
		changes:    make([]Change, 0, commandCount),
		ops:        make([]Op, 0, 2*commandCount+2),
		dirtyCalls: make([]*call, 0, commandCount),
		arena:      make([]byte, 0, commandCount*arenaBytesPerCommand),
	}
	for _, c := range b.Commands {
		a.results = append(a.results, a.applyCommand(c))
	}
	a.flush()
	return a.results, a.changes, a.ops
}

// applier applies one log entry to a Machine, and collects the output.
type applier struct {
	*Machine
	entryIndex     uint64
	results        []Result
	changes        []Change
	ops            []Op
	dirtyCalls     []*call // calls whose records flushCalls writes at the end of the entry
	dirtyFunctions []*function
	arena          []byte // backing memory for keys and records
}

const (
	// arenaBytesPerCommand is the typical size of the keys and the record of a call.
	arenaBytesPerCommand = 88
	// arenaGrowthBytes is the minimum size of a new arena when the estimate was too low.
	arenaGrowthBytes = 1 << 10
)

// allocBytes returns an empty slice of capacity n from the arena.
func (a *applier) allocBytes(n int) []byte {
	if cap(a.arena)-len(a.arena) < n {
		a.arena = make([]byte, 0, max(n, arenaGrowthBytes))
	}
	start := len(a.arena)
	a.arena = a.arena[:start+n]
	return a.arena[start : start : start+n]
}

// arenaNumberKey is like numberKey, but allocates from the arena.
func (a *applier) arenaNumberKey(n uint64) []byte {
	return binary.BigEndian.AppendUint64(a.allocBytes(8), n)
}

func (a *applier) applyCommand(c raftcmd.Command) Result {
	for i := range subsystems {
		if r, handled := subsystems[i].apply(a, c); handled {
			return r
		}
	}
	return Result{Code: Invalid, Detail: "unknown command"}
}

// flush writes the records that are written once per entry.
func (a *applier) flush() {
	a.finishKinds()
	a.notifyCallWatchers()
	a.flushCalls()
	a.putRecord(BucketMeta, metaKeyMachineMetadata, a.encodeMetadata())
}

func (a *applier) putRecord(b Bucket, key, value []byte) {
	a.updateHash(b, key, value)
	a.ops = append(a.ops, Op{Bucket: b, Key: key, Value: value})
}

func (a *applier) deleteRecord(b Bucket, key []byte) {
	a.updateHash(b, key, nil)
	a.ops = append(a.ops, Op{Bucket: b, Key: key})
}

// issueToken returns a new session ID or lock token. It is normally the entry's log index. One entry may
// issue several tokens, so it is the previous token plus one if that is higher.
func (a *applier) issueToken() uint64 {
	a.Machine.lastToken = max(a.entryIndex, a.Machine.lastToken+1)
	return a.Machine.lastToken
}

// numberKey returns the store key for a sequence number or a session ID. It is big endian, so keys sort
// numerically.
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
