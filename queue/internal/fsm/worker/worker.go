// Package worker implements the pluggable state machine (see fsm.Kind) that tracks workers: which workers are
// registered at which edge (proxy process), and the functions that they serve. A worker is a process that
// connects to an edge to receive calls, instead of being started by an orchestrator. Each worker and each
// function is stored as one record. A function's record outlives its last worker for a retention period, so
// that the calls queued for the function are kept until a worker returns.
package worker

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind registers the worker state machine. Its commands are wire.WorkerCommand messages.
var Kind = fsm.Kind{
	Number:  4,
	Name:    "worker",
	Version: 1,
	New: func() fsm.KindState {
		return &State{workers: map[string]*wire.Worker{}, functions: map[string]*function{}}
	},
}

// These limits ensure that all records fit in one response to a scaler. All nodes must apply the same limits, so
// changing them requires a new Kind.Version.
const (
	maxWorkers            = 50_000
	maxTotalFunctionBytes = 12 << 20
)

// Prefixes of record keys.
const (
	functionKeyPrefix = "f"
	workerKeyPrefix   = "w"
)

// ChangeEvent is the notification that a record has changed.
type ChangeEvent struct{}

// State holds all registered workers and their functions. The records that its methods return are immutable.
type State struct {
	workers       map[string]*wire.Worker // by id
	functions     map[string]*function    // by name
	functionBytes int                     // total size of the function records
	hashSum       uint64                  // sum of the hashes of all records
	// journal lists the recently changed functions, so that scalers can fetch only the changes.
	journal journal
}

// function is the state of a function that workers serve.
type function struct {
	record      *wire.WorkerFunction
	workerCount int
}

// Apply implements fsm.KindState. If the command registers a worker, the result's Count holds a
// wire.WorkerVerdict, which says whether the worker was registered or why it was refused.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var c wire.WorkerCommand
	if err := proto.Unmarshal(body, &c); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the command cannot be read"}
	}
	oldHashSum := s.hashSum
	// The revision is a hash of all records. The journal notes it with each change that this command makes.
	s.journal.beginCommand(s.revision())
	defer func() {
		if s.hashSum != oldHashSum {
			e.Notify(ChangeEvent{})
		}
	}()
	workersToRemove := slices.Concat(s.workersOfSessions(c.GetEndedSessions()), c.GetLeaves())
	functionRetentionMs, functionsToDelete := c.GetKeepMs(), c.GetForget()
	for _, id := range workersToRemove {
		s.unregisterWorker(e, id, functionRetentionMs)
	}
	for _, name := range functionsToDelete {
		if f := s.functions[name]; f != nil && f.workerCount == 0 {
			s.functionBytes -= s.deleteRecord(e, functionKeyPrefix+name, f.record)
			delete(s.functions, name)
			s.journal.add(name)
		}
	}
	switch succeeded := c.GetSucceeded(); {
	case c.GetJoin() != nil:
		return s.registerWorker(e, c.GetJoin())
	case len(succeeded.GetId()) == len(raftcmd.ID{}):
		return e.MarkSucceeded(raftcmd.ID(succeeded.GetId()), succeeded.GetFunction(), succeeded.GetStatus())
	}
	return fsm.Result{}
}

// workersOfSessions returns the sorted IDs of the workers that are registered through the given sessions.
func (s *State) workersOfSessions(sessions []uint64) (ids []string) {
	if len(sessions) == 0 {
		return nil
	}
	for id, w := range s.workers {
		if slices.Contains(sessions, w.GetSession()) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// verdictResult returns a result whose Count says whether a worker was registered, or why it was refused.
func verdictResult(v wire.WorkerVerdict) fsm.Result { return fsm.Result{Count: uint64(v)} }

func (s *State) registerWorker(e *fsm.Entry, join *wire.WorkerJoin) fsm.Result {
	w, requestedFunction := join.GetWorker(), join.GetFunction()
	existing := s.workers[w.GetId()]
	if w.GetId() == "" || requestedFunction.GetName() == "" || w.GetFunction() != requestedFunction.GetName() ||
		(existing != nil && existing.GetFunction() != w.GetFunction()) {
		return fsm.Result{Code: fsm.Invalid, Detail: "a worker needs an id and one function"}
	}
	f := s.functions[requestedFunction.GetName()]
	hasWorkers := f != nil && f.workerCount > 0
	hasStoredData := join.GetHasStoredState()
	switch {
	case f != nil && f.record.GetNamespace() != requestedFunction.GetNamespace() && (hasWorkers || hasStoredData):
		return verdictResult(wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE) // another namespace owns the name
	// The fingerprint identifies a worker's configuration, which all workers of a function must share.
	case hasWorkers && !bytes.Equal(f.record.GetFingerprint(), requestedFunction.GetFingerprint()):
		return verdictResult(wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION) // differs from the other workers
	case existing == nil && len(s.workers) >= maxWorkers, f == nil && s.functionBytes >= maxTotalFunctionBytes:
		return fsm.Result{Code: fsm.Full, Detail: "the queue holds as many workers, or functions of workers, as it can"}
	}
	if !hasWorkers {
		requestedFunction.UntilUnixMs = 0 // the record does not expire while it has workers
		f = s.putFunction(e, requestedFunction)
	}
	if existing == nil {
		f.workerCount++
	} else {
		s.hashSum -= hashRecord(encodeRecord(existing))
	}
	s.workers[w.GetId()] = w
	s.journal.add(w.GetFunction())
	s.putRecord(e, workerKeyPrefix+w.GetId(), w)
	return verdictResult(wire.WorkerVerdict_WORKER_VERDICT_REGISTERED)
}

func (s *State) unregisterWorker(e *fsm.Entry, id string, retentionMs int64) {
	w := s.workers[id]
	if w == nil {
		return
	}
	s.deleteRecord(e, workerKeyPrefix+id, w)
	delete(s.workers, id)
	s.journal.add(w.GetFunction())
	f := s.functions[w.GetFunction()]
	f.workerCount--
	if f.workerCount == 0 {
		updated := proto.CloneOf(f.record)
		// Start the retention period, and remember the last worker's maximum message size. The expiry is at
		// least 1, because 0 means that the function has workers.
		updated.UntilUnixMs, updated.MaxMessage = max(1, e.NowUnixMs()+retentionMs), w.GetMaxMessage()
		s.putFunction(e, updated)
	}
}

func (s *State) putFunction(e *fsm.Entry, record *wire.WorkerFunction) *function {
	f := s.functions[record.GetName()]
	if f == nil {
		f = &function{}
		s.functions[record.GetName()] = f
	} else {
		oldRecord := encodeRecord(f.record)
		s.hashSum -= hashRecord(oldRecord)
		s.functionBytes -= len(oldRecord)
	}
	f.record = record
	s.functionBytes += s.putRecord(e, functionKeyPrefix+record.GetName(), record)
	return f
}

func (s *State) putRecord(e *fsm.Entry, key string, record proto.Message) (size int) {
	value := encodeRecord(record)
	e.Put([]byte(key), value)
	s.hashSum += hashRecord(value)
	return len(value)
}

func (s *State) deleteRecord(e *fsm.Entry, key string, record proto.Message) (size int) {
	value := encodeRecord(record)
	e.Delete([]byte(key))
	s.hashSum -= hashRecord(value)
	return len(value)
}

func encodeRecord(record proto.Message) []byte {
	value, _ := proto.MarshalOptions{Deterministic: true}.Marshal(record) // a decoded message can always be encoded
	return value
}

func hashRecord(value []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(value) // a hash never fails
	return h.Sum64()
}

// Load implements fsm.KindState. The keys of functions sort before the keys of workers.
func (s *State) Load(key, value []byte) error {
	s.hashSum += hashRecord(value)
	if bytes.HasPrefix(key, []byte(functionKeyPrefix)) {
		record := &wire.WorkerFunction{}
		if err := proto.Unmarshal(value, record); err != nil {
			return fmt.Errorf("decoding a function: %w", err)
		}
		s.functions[record.GetName()] = &function{record: record}
		s.functionBytes += len(value)
		return nil
	}
	w := &wire.Worker{}
	if err := proto.Unmarshal(value, w); err != nil {
		return fmt.Errorf("decoding a worker: %w", err)
	}
	f := s.functions[w.GetFunction()]
	if f == nil {
		return errors.New("worker record refers to an unknown function")
	}
	f.workerCount++
	s.workers[w.GetId()] = w
	return nil
}

// CleanupCommand implements fsm.KindState. It always returns nil, because cleanup depends on sessions and
// calls. The leader uses RemoveOrphansCommand and ExpiredNames instead.
func (*State) CleanupCommand(int64) []byte { return nil }

// RemoveOrphansCommand returns the command that removes the workers of ended sessions, or nil if there are none.
func RemoveOrphansCommand(m *fsm.Machine) *wire.WorkerCommand {
	sessions := map[uint64]bool{}
	for _, w := range fsm.StateOf[*State](m).workers {
		sessions[w.GetSession()] = true
	}
	var endedSessions []uint64
	for _, id := range slices.Sorted(maps.Keys(sessions)) {
		if session, known := m.Session(id); !known || session.Expired {
			endedSessions = append(endedSessions, id)
		}
	}
	if len(endedSessions) == 0 {
		return nil
	}
	return &wire.WorkerCommand{EndedSessions: endedSessions}
}

// ExpiredNames returns the names of the functions that have had no worker for their whole retention period.
// It omits names under which anything is stored, because the record marks that as meant for workers and protects
// it from other namespaces.
func ExpiredNames(m *fsm.Machine, nowUnixMs int64) (names []string) {
	for name, f := range fsm.StateOf[*State](m).functions {
		if f.isExpired(nowUnixMs) && !IsInUse(m, name) {
			names = append(names, name)
		}
	}
	return names
}

func (f *function) isExpired(nowUnixMs int64) bool {
	return f.workerCount == 0 && f.record.GetUntilUnixMs() <= nowUnixMs
}

// IsEmpty reports whether the state has no records.
func (s *State) IsEmpty() bool { return len(s.functions) == 0 }

// Worker returns the worker with the given ID, or nil if it is not registered.
func (s *State) Worker(id string) *wire.Worker { return s.workers[id] }

// List returns the unexpired functions and all workers, in no particular order, for the function table. The
// response's revision is a hash that identifies this content. If it equals knownRevision, the lists are
// omitted.
func (s *State) List(nowUnixMs int64, knownRevision uint64) *wire.WatchWorkersResponse {
	response := &wire.WatchWorkersResponse{Revision: s.revision()}
	var functions []*wire.WorkerFunction
	for name, f := range s.functions {
		if f.isExpired(nowUnixMs) {
			// A function's expiry changes the list without changing a record, so it must change the revision
			// too.
			response.Revision += hashRecord([]byte(name))
		} else {
			functions = append(functions, f.record)
		}
	}
	if response.GetRevision() != knownRevision {
		response.Functions, response.Workers = functions, slices.Collect(maps.Values(s.workers))
	}
	return response
}
