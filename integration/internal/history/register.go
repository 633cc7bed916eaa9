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

// Seen is the result that a client observed for an operation. Absent, Queued and Cancelled are also the only
// states of the modelled call, because the tests use calls that are never delivered.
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

// Op is one operation by a client on the async call that Key identifies. As in the linearizability checker
// porcupine, the fields Call and Return are the times of the operation's invocation and return. They come
// from Recorder.Now.
type Op struct {
	Client       int
	Key          string
	Kind         Kind
	Seen         Seen
	Call, Return time.Duration
}

func (o Op) String() string {
	kindNames := map[Kind]string{Accept: "accept", Cancel: "cancel", Read: "read"}
	resultNames := map[Seen]string{
		Absent:        "absent",
		Queued:        "queued",
		Cancelled:     "cancelled",
		Done:          "done",
		Indeterminate: "?",
	}
	return fmt.Sprintf("%s → %s [client %d, %v to %v]", kindNames[o.Kind], resultNames[o.Seen], o.Client, o.Call, o.Return)
}

// Recorder records operations on async calls. It is safe for concurrent use. Create one with NewRecorder.
type Recorder struct {
	startedAt time.Time

	mu       sync.Mutex
	opsByKey map[string][]Op // guarded by mu
	numOps   int             // guarded by mu
}

// NewRecorder returns a Recorder whose clock starts now.
func NewRecorder() *Recorder { return &Recorder{startedAt: time.Now(), opsByKey: map[string][]Op{}} }

// Now returns the time on the recorder's monotonic clock.
func (r *Recorder) Now() time.Duration { return time.Since(r.startedAt) }

// Add records an operation. Callers leave out reads that failed, because those carry no information.
func (r *Recorder) Add(o Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opsByKey[o.Key] = append(r.opsByKey[o.Key], o)
	r.numOps++
}

// Size returns the number of recorded operations and of distinct keys.
func (r *Recorder) Size() (ops, keys int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.numOps, len(r.opsByKey)
}

// perKeyTimeout bounds the linearizability search for one key. A timeout is reported as an error, because it
// means that the key has too many operations.
const perKeyTimeout = 60 * time.Second

// Linearizable returns an error unless the operations on each key have an order that is valid for a single
// call and consistent with their invocation and return times.
func (r *Recorder) Linearizable() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, ops := range r.opsByKey {
		switch checkLinearizable(ops) {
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

func checkLinearizable(ops []Op) porcupine.CheckResult {
	lastReturn := time.Duration(0)
	for _, o := range ops {
		lastReturn = max(lastReturn, o.Return)
	}
	operations := make([]porcupine.Operation, 0, len(ops))
	for _, o := range ops {
		operation := porcupine.Operation{
			ClientId: o.Client,
			Input:    o.Kind,
			Output:   o.Seen,
			Call:     int64(o.Call),
			Return:   int64(o.Return),
		}
		if o.Seen == Indeterminate {
			operation.Return = int64(lastReturn) + 1 // the operation may take effect after all others have returned
		}
		operations = append(operations, operation)
	}
	return porcupine.CheckOperationsTimeout(callModel, operations, perKeyTimeout)
}

// callModel is the state machine of one async call that is never delivered. Step returns the states that are
// possible after an operation, or nil if the observed result is impossible.
var callModel = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{Absent} },
	Step: func(state, input, output any) []any {
		stateBefore, result := state.(Seen), output.(Seen)
		stateAfter := stateBefore
		switch kind := input.(Kind); {
		case kind == Accept && stateBefore == Absent:
			stateAfter = Queued
		case kind == Cancel && stateBefore == Queued:
			stateAfter = Cancelled
		}
		switch kind := input.(Kind); {
		case result == Indeterminate && stateAfter != stateBefore:
			return []any{stateBefore, stateAfter}
		case result == Indeterminate, kind == Accept && result == Done:
			return []any{stateAfter}
		case kind == Cancel && result == Done && stateAfter != stateBefore, kind != Accept && result == stateBefore &&
			stateAfter == stateBefore:
			return []any{stateAfter}
		}
		return nil
	},
}).ToModel()
