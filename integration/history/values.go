package history

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Verb is the type of a request to a value in the /data API.
type Verb uint8

// The types of request. Count increments the value.
const (
	Get Verb = iota
	Put
	Count
	Swap // a Put with If-Match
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

// Values records requests to numeric values in the /data API. It is safe for concurrent use. Create one with
// NewValues.
type Values struct {
	start time.Time

	mu   sync.Mutex
	byID map[string][]porcupine.Operation // guarded by mu
}

// NewValues returns an empty history whose clock starts now.
func NewValues() *Values {
	return &Values{start: time.Now(), byID: map[string][]porcupine.Operation{}}
}

// Add records a request that started at the given time and has just finished.
func (v *Values) Add(id string, a Access, start time.Time) {
	op := porcupine.Operation{Input: a, Call: int64(start.Sub(v.start)), Return: int64(time.Since(v.start))}
	if a.Status == 0 {
		op.Return = int64(24 * time.Hour)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.byID[id] = append(v.byID[id], op)
}

// Linearizable returns an error unless the requests to each id have an order that is valid for a single
// value.
func (v *Values) Linearizable() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id, ops := range v.byID {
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
	etagUnknown bool   // a write with an unknown outcome followed, and its ETag has not been observed
}

// observeETag reports whether a response may carry etag in this state, and returns the state after that
// observation.
func (v valueState) observeETag(etag uint64) (valueState, bool) {
	if v.value == "" {
		return v, etag == 0
	}
	return valueState{value: v.value, etag: etag}, etag == v.etag && !v.etagUnknown || etag > v.etag && v.etagUnknown
}

// valueAfter returns the value that results from the write a.
func (v valueState) valueAfter(a Access) string {
	switch a.Verb {
	case Count:
		n, _ := strconv.Atoi(v.value)
		return strconv.Itoa(n + 1)
	case Delete:
		return ""
	case Get, Put, Swap:
	}
	return a.Value
}

// valueModel is the state machine of one value.
var valueModel = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{valueState{}} },
	Step: func(state, input, _ any) []any {
		v, a := state.(valueState), input.(Access)
		_, matches := v.observeETag(a.IfMatch)
		allowed := a.Verb != Swap || matches
		seen, etagValid := v.observeETag(a.ETag)
		switch {
		case a.Verb == Get && etagValid && a.Value == v.value, a.Status == 412 && etagValid && a.ETag != a.IfMatch:
			return []any{seen}
		case a.Verb == Get, a.Status == 412:
		case a.Status == 0 && allowed:
			return []any{v, valueState{value: v.valueAfter(a), etag: v.etag, etagUnknown: true}}
		case a.Status == 0:
			return []any{v}
		case allowed && a.ETag > v.etag && v.valueAfter(a) == a.Value:
			return []any{valueState{value: a.Value, etag: a.ETag}}
		}
		return nil
	},
}).ToModel()
