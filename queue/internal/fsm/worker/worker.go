// Package worker is the durable kind of workers: which workers are registered at which edge, and the functions that
// they serve. A function outlives its last worker, so that its calls are kept. Pure.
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
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Kind of workers.
var Kind = fsm.Kind{Number: 4, Name: "worker", Version: 1, New: func() fsm.KindState {
	return &State{workers: map[string]*wire.Worker{}, functions: map[string]*function{}}
}}

// The limits keep all records within one answer to a scaler. They belong to version 1 of the commands.
const (
	maxWorkers       = 50_000
	maxFunctionBytes = 12 << 20
)

// Keys of records begin with one of these.
const (
	keyFunction = "f"
	keyWorker   = "w"
)

// Changed tells watchers that a record has changed.
type Changed struct{}

// State has all registrations. Records that State hands out never change.
type State struct {
	workers   map[string]*wire.Worker // by id
	functions map[string]*function    // by name
	bytes     int                     // of the functions' records
	sum       uint64                  // of the hashes of all records
	journal   journal
}

type function struct {
	record  *wire.WorkerFunction
	workers int
}

// Apply implements fsm.KindState. The result of a join has a wire.WorkerVerdict in Count.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var c wire.WorkerCommand
	if err := proto.Unmarshal(body, &c); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the command cannot be read"}
	}
	before := s.sum
	s.journal.begin(s.revision())
	defer func() {
		if s.sum != before {
			e.Changed(Changed{})
		}
	}()
	for _, id := range slices.Concat(s.at(c.GetEndedSessions()), c.GetLeaves()) {
		s.leave(e, id, c.GetKeepMs())
	}
	for _, name := range c.GetForget() {
		if f := s.functions[name]; f != nil && f.workers == 0 {
			s.bytes -= s.remove(e, keyFunction+name, f.record)
			delete(s.functions, name)
			s.journal.add(name)
		}
	}
	switch done := c.GetSucceeded(); {
	case c.GetJoin() != nil:
		return s.join(e, c.GetJoin())
	case len(done.GetId()) == len(raftcmd.ID{}):
		return e.Succeed(raftcmd.ID(done.GetId()), done.GetFunction(), done.GetStatus())
	}
	return fsm.Result{}
}

// at lists the workers of these sessions, by id.
func (s *State) at(sessions []uint64) (ids []string) {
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

//nolint:gosec // the value is not negative
func verdict(v wire.WorkerVerdict) fsm.Result { return fsm.Result{Count: uint64(v)} }

func (s *State) join(e *fsm.Entry, j *wire.WorkerJoin) fsm.Result {
	w, wanted := j.GetWorker(), j.GetFunction()
	known := s.workers[w.GetId()]
	if w.GetId() == "" || wanted.GetName() == "" || w.GetFunction() != wanted.GetName() ||
		known != nil && known.GetFunction() != w.GetFunction() {
		return fsm.Result{Code: fsm.Invalid, Detail: "a worker needs an id and one function"}
	}
	f := s.functions[wanted.GetName()]
	served := f != nil && f.workers > 0
	switch {
	case f != nil && f.record.GetNamespace() != wanted.GetNamespace() && (served || j.GetCallsWait()):
		return verdict(wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE)
	case served && !bytes.Equal(f.record.GetFingerprint(), wanted.GetFingerprint()):
		return verdict(wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION)
	case known == nil && len(s.workers) >= maxWorkers, f == nil && s.bytes >= maxFunctionBytes:
		return fsm.Result{Code: fsm.Full, Detail: "the queue holds as many workers, or functions of workers, as it can"}
	}
	if !served {
		wanted.UntilUnixMs = 0
		f = s.putFunction(e, wanted)
	}
	if known == nil {
		f.workers++
	} else {
		s.sum -= hash(encode(known))
	}
	s.workers[w.GetId()] = w
	s.journal.add(w.GetFunction())
	s.put(e, keyWorker+w.GetId(), w)
	return verdict(wire.WorkerVerdict_WORKER_VERDICT_REGISTERED)
}

func (s *State) leave(e *fsm.Entry, id string, keepMs int64) {
	w := s.workers[id]
	if w == nil {
		return
	}
	s.remove(e, keyWorker+id, w)
	delete(s.workers, id)
	s.journal.add(w.GetFunction())
	f := s.functions[w.GetFunction()]
	f.workers--
	if f.workers == 0 {
		left := proto.CloneOf(f.record)
		left.UntilUnixMs, left.MaxMessage = max(1, e.NowUnixMs()+keepMs), w.GetMaxMessage()
		s.putFunction(e, left)
	}
}

func (s *State) putFunction(e *fsm.Entry, record *wire.WorkerFunction) *function {
	f := s.functions[record.GetName()]
	if f == nil {
		f = &function{}
		s.functions[record.GetName()] = f
	} else {
		old := encode(f.record)
		s.sum -= hash(old)
		s.bytes -= len(old)
	}
	f.record = record
	s.bytes += s.put(e, keyFunction+record.GetName(), record)
	return f
}

func (s *State) put(e *fsm.Entry, key string, record proto.Message) (size int) {
	value := encode(record)
	e.Put([]byte(key), value)
	s.sum += hash(value)
	return len(value)
}

func (s *State) remove(e *fsm.Entry, key string, record proto.Message) (size int) {
	value := encode(record)
	e.Delete([]byte(key))
	s.sum -= hash(value)
	return len(value)
}

func encode(record proto.Message) []byte {
	value, _ := proto.MarshalOptions{Deterministic: true}.Marshal(record) // what was decoded can be encoded
	return value
}

func hash(value []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(value) // a hash never fails
	return h.Sum64()
}

// Load implements fsm.KindState. The keys of functions sort before the keys of workers.
func (s *State) Load(key, value []byte) error {
	s.sum += hash(value)
	if bytes.HasPrefix(key, []byte(keyFunction)) {
		record := &wire.WorkerFunction{}
		if err := proto.Unmarshal(value, record); err != nil {
			return fmt.Errorf("decoding a function: %w", err)
		}
		s.functions[record.GetName()] = &function{record: record}
		s.bytes += len(value)
		return nil
	}
	w := &wire.Worker{}
	if err := proto.Unmarshal(value, w); err != nil {
		return fmt.Errorf("decoding a worker: %w", err)
	}
	f := s.functions[w.GetFunction()]
	if f == nil {
		return errors.New("a worker has no function")
	}
	f.workers++
	s.workers[w.GetId()] = w
	return nil
}

// Expired implements fsm.KindState. What may be forgotten depends on sessions and calls, so the leader
// calls Orphans and the function Expired instead.
func (*State) Expired(int64) []byte { return nil }

// Orphans returns the command that removes the workers of ended sessions, or nil if there are none.
func Orphans(m *fsm.Machine) *wire.WorkerCommand {
	sessions := map[uint64]bool{}
	for _, w := range fsm.StateOf[*State](m).workers {
		sessions[w.GetSession()] = true
	}
	var ended []uint64
	for _, id := range slices.Sorted(maps.Keys(sessions)) {
		if session, known := m.Session(id); !known || session.Vanished {
			ended = append(ended, id)
		}
	}
	if len(ended) == 0 {
		return nil
	}
	return &wire.WorkerCommand{EndedSessions: ended}
}

// Expired returns the names whose time is up. A name with stored calls stays, because its record is what marks the
// calls as those of workers, and keeps them from other namespaces.
func Expired(m *fsm.Machine, nowUnixMs int64) (names []string) {
	for name, f := range fsm.StateOf[*State](m).functions {
		if f.over(nowUnixMs) && !HasStoredCalls(m, name) {
			names = append(names, name)
		}
	}
	return names
}

func (f *function) over(nowUnixMs int64) bool {
	return f.workers == 0 && f.record.GetUntilUnixMs() <= nowUnixMs
}

// Empty says that there is no record.
func (s *State) Empty() bool { return len(s.functions) == 0 }

// Worker finds a worker by its id; nil: it is not registered.
func (s *State) Worker(id string) *wire.Worker { return s.workers[id] }

// List returns what belongs in the function table at this time, in no order. If that is the known revision, the
// lists are left out.
func (s *State) List(nowUnixMs int64, known uint64) *wire.WatchWorkersResponse {
	list := &wire.WatchWorkersResponse{Revision: s.revision()}
	var functions []*wire.WorkerFunction
	for name, f := range s.functions {
		if f.over(nowUnixMs) {
			list.Revision += hash([]byte(name))
		} else {
			functions = append(functions, f.record)
		}
	}
	if list.GetRevision() != known {
		list.Functions, list.Workers = functions, slices.Collect(maps.Values(s.workers))
	}
	return list
}
