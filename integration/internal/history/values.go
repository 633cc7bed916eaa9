package history

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Verb is the type of a request to a value in the key-value store (the /data API).
type Verb uint8

// The types of request.
const (
	Get Verb = iota
	Put
	Count // increments the value and returns the result
	Swap  // compare-and-swap: a Put with If-Match
	Delete
)

// Access is one request to a value, together with its response.
type Access struct {
	Verb    Verb
	Value   string // the value written by Put or Swap, or returned by Get or Count
	IfMatch uint64
	// Status is 200, 204, 404 or 412, or 0 if the outcome is unknown. In that case the write may take effect
	// at any later time, or never.
	Status int
	ETag   uint64
}

// Values is a history of requests to numeric values in the /data API, which can be checked for
// linearizability. It is safe for concurrent use. Create one with NewValues.
type Values struct {
	startedAt time.Time

	mu      sync.Mutex
	opsByID map[string][]porcupine.Operation // guarded by mu
}

// NewValues returns an empty history whose clock starts now.
func NewValues() *Values {
	return &Values{startedAt: time.Now(), opsByID: map[string][]porcupine.Operation{}}
}

// Add records a request that started at the given time and has just finished.
func (v *Values) Add(id string, access Access, requestStartedAt time.Time) {
	op := porcupine.Operation{
		Input:  access,
		Call:   int64(requestStartedAt.Sub(v.startedAt)),
		Return: int64(time.Since(v.startedAt)),
	}
	if access.Status == 0 {
		// The outcome is unknown, so the write may take effect at any time until long after the test.
		op.Return = int64(24 * time.Hour)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.opsByID[id] = append(v.opsByID[id], op)
}

// Linearizable returns an error unless the requests to each id have an order that is valid for a single
// value.
func (v *Values) Linearizable() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id, ops := range v.opsByID {
		if result := porcupine.CheckOperationsTimeout(valueModel, ops, perKeyTimeout); result != porcupine.Ok {
			return fmt.Errorf("the %d requests to %s are not linearizable: %s", len(ops), id, result)
		}
	}
	return nil
}

// valueState is the modelled state of a value.
type valueState struct {
	value       string // empty if the value does not exist
	etag        uint64 // ETag of the last acknowledged write
	etagUnknown bool   // a later write had an unknown outcome, so the ETag may be higher
}

// observeETag reports whether a response may carry etag in this state, and returns the state after that
// observation.
func (s valueState) observeETag(etag uint64) (valueState, bool) {
	if s.value == "" {
		return s, etag == 0
	}
	return valueState{value: s.value, etag: etag}, etag == s.etag && !s.etagUnknown || etag > s.etag && s.etagUnknown
}

// valueAfter returns the value that results from a write.
func (s valueState) valueAfter(access Access) string {
	switch access.Verb {
	case Count:
		n, _ := strconv.Atoi(s.value)
		return strconv.Itoa(n + 1)
	case Delete:
		return ""
	case Get, Put, Swap:
	}
	return access.Value
}

// valueModel is the state machine of one value. Step returns the states that are possible after a request, or
// nil if its response is impossible.
var valueModel = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{valueState{}} },
	Step: func(state, input, _ any) []any {
		current, access := state.(valueState), input.(Access)
		_, ifMatchHolds := current.observeETag(access.IfMatch)
		preconditionHolds := access.Verb != Swap || ifMatchHolds
		stateAfterRead, etagValid := current.observeETag(access.ETag)
		switch {
		case access.Verb == Get && etagValid && access.Value == current.value, access.Status == 412 && etagValid &&
			access.ETag != access.IfMatch:
			return []any{stateAfterRead}
		case access.Verb == Get, access.Status == 412:
		case access.Status == 0 && preconditionHolds:
			return []any{current, valueState{value: current.valueAfter(access), etag: current.etag, etagUnknown: true}}
		case access.Status == 0:
			return []any{current}
		case preconditionHolds && access.ETag > current.etag && current.valueAfter(access) == access.Value:
			return []any{valueState{value: access.Value, etag: access.ETag}}
		}
		return nil
	},
}).ToModel()
