package history

import (
	"fmt"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Kind is the type of an operation on an async call. The call is modelled as a register that holds the call's
// state.
type Kind uint8

// The types of operation.
const (
	Accept Kind = iota + 1 // absent → queued; no effect in any other state
	Cancel                 // queued → cancelled
	Read
)

// Seen is the result of an operation. Absent, Queued and Cancelled are also the only states of the modelled
// call, because the tests use calls that are never delivered.
type Seen uint8

// The results of an operation.
const (
	Absent Seen = iota
	Queued
	Cancelled
	// Done means that an accept succeeded, whatever the previous state, or that a cancel changed the state.
	Done
	// Indeterminate means that the outcome is unknown. The operation may take effect at any time after its
	// invocation, or never.
	Indeterminate
)

// Op is one operation. Call and Return are the times of its invocation and return on the recorder's clock.
type Op struct {
	Client       int
	Key          string
	Kind         Kind
	Seen         Seen
	Call, Return time.Duration
}

func (o Op) String() string {
	kinds := map[Kind]string{Accept: "accept", Cancel: "cancel", Read: "read"}
	seen := map[Seen]string{Absent: "absent", Queued: "queued", Cancelled: "cancelled", Done: "done", Indeterminate: "?"}
	return fmt.Sprintf("%s → %s [client %d, %v to %v]", kinds[o.Kind], seen[o.Seen], o.Client, o.Call, o.Return)
}

// Recorder records operations on async calls. It is safe for concurrent use. Create one with NewRecorder.
type Recorder struct {
	start time.Time

	mu     sync.Mutex
	ops    map[string][]Op // guarded by mu; by key
	numOps int             // guarded by mu
}

// NewRecorder returns a Recorder whose clock starts now.
func NewRecorder() *Recorder { return &Recorder{start: time.Now(), ops: map[string][]Op{}} }

// Now returns the time on the recorder's monotonic clock.
func (r *Recorder) Now() time.Duration { return time.Since(r.start) }

// Add records an operation. Callers leave out reads that failed, because those carry no information.
func (r *Recorder) Add(o Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops[o.Key] = append(r.ops[o.Key], o)
	r.numOps++
}

// Size returns the number of recorded operations and of distinct keys.
func (r *Recorder) Size() (ops, keys int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.numOps, len(r.ops)
}

// perKeyTimeout bounds the linearizability search for one key. A timeout is reported as an error, because it
// means that the key has too many operations.
const perKeyTimeout = 60 * time.Second

// Linearizable returns an error unless the operations on each key have an order that is valid for a single
// call and consistent with their invocation and return times.
func (r *Recorder) Linearizable() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, ops := range r.ops {
		switch checkKey(ops) {
		case porcupine.Illegal:
			text := ""
			for _, o := range ops {
				text += "\n  " + o.String()
			}
			return fmt.Errorf("the history of call %x is not linearizable:%s", key, text)
		case porcupine.Unknown:
			return fmt.Errorf("the history of call %x (%d operations) was not decided in %v", key, len(ops), perKeyTimeout)
		}
	}
	return nil
}

func checkKey(ops []Op) porcupine.CheckResult {
	end := time.Duration(0)
	for _, o := range ops {
		end = max(end, o.Return)
	}
	events := make([]porcupine.Operation, 0, len(ops))
	for _, o := range ops {
		e := porcupine.Operation{
			ClientId: o.Client, Input: o.Kind, Output: o.Seen, Call: int64(o.Call), Return: int64(o.Return),
		}
		if o.Seen == Indeterminate {
			e.Return = int64(end) + 1 // it may take effect after all others have returned
		}
		events = append(events, e)
	}
	return porcupine.CheckOperationsTimeout(callModel, events, perKeyTimeout)
}

// callModel is the state machine of one async call that is never delivered.
var callModel = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{Absent} },
	Step: func(state, input, output any) []any {
		from, seen := state.(Seen), output.(Seen)
		to := from
		switch kind := input.(Kind); {
		case kind == Accept && from == Absent:
			to = Queued
		case kind == Cancel && from == Queued:
			to = Cancelled
		}
		switch kind := input.(Kind); {
		case seen == Indeterminate && to != from:
			return []any{from, to}
		case seen == Indeterminate, kind == Accept && seen == Done:
			return []any{to}
		case kind == Cancel && seen == Done && to != from, kind != Accept && seen == from && to == from:
			return []any{to}
		}
		return nil
	},
}).ToModel()
