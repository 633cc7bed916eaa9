package history

import (
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Verb is what a request does to a value of /data.
type Verb uint8

// Verbs.
const (
	Get Verb = iota
	Put
	Count
	Swap // a Put with If-Match
	Delete
)

// Access is one request about a value, with its answer.
type Access struct {
	Verb    Verb
	Value   string // that Put or Swap writes, or that Get or Count was answered
	IfMatch uint64
	// Status is 200, 204, 404 or 412. 0: the outcome is unknown, so the write may happen at any later time, or never.
	Status int
	ETag   uint64
}

// Values takes down the requests about values that are numbers; safe for concurrent use. Make it with NewValues.
type Values struct {
	began time.Time

	mu   sync.Mutex
	byID map[string][]porcupine.Operation // guarded by mu
}

// NewValues begins now.
func NewValues() *Values {
	return &Values{began: time.Now(), byID: map[string][]porcupine.Operation{}}
}

// Add takes down a request that began at this time and has just ended.
func (v *Values) Add(id string, a Access, began time.Time) {
	op := porcupine.Operation{Input: a, Call: int64(began.Sub(v.began)), Return: int64(time.Since(v.began))}
	if a.Status == 0 {
		op.Return = int64(24 * time.Hour)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.byID[id] = append(v.byID[id], op)
}

// Linearizable searches for an order of each id's requests that a single value could have gone through.
func (v *Values) Linearizable() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id, ops := range v.byID {
		if result := porcupine.CheckOperationsTimeout(value, ops, perKeyLimit); result != porcupine.Ok {
			return fmt.Errorf("the %d requests about %s fit into no order: %s", len(ops), id, result)
		}
	}
	return nil
}

// version is the state of a value.
type version struct {
	value string // empty: there is none
	etag  uint64 // of the last write whose answer came
	newer bool   // a write of unknown outcome followed, and nobody has seen its ETag yet
}

// shows says whether an answer may have this ETag for the value, and returns what is known then.
func (v version) shows(etag uint64) (version, bool) {
	if v.value == "" {
		return v, etag == 0
	}
	return version{value: v.value, etag: etag}, etag == v.etag && !v.newer || etag > v.etag && v.newer
}

// after returns the value that a write leaves.
func (v version) after(a Access) string {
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

var value = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{version{}} },
	Step: func(state, input, _ any) []any {
		v, a := state.(version), input.(Access)
		_, matches := v.shows(a.IfMatch)
		may := a.Verb != Swap || matches
		seen, fits := v.shows(a.ETag)
		switch {
		case a.Verb == Get && fits && a.Value == v.value, a.Status == 412 && fits && a.ETag != a.IfMatch:
			return []any{seen}
		case a.Verb == Get, a.Status == 412:
		case a.Status == 0 && may:
			return []any{v, version{value: v.after(a), etag: v.etag, newer: true}}
		case a.Status == 0:
			return []any{v}
		case may && a.ETag > v.etag && v.after(a) == a.Value:
			return []any{version{value: a.Value, etag: a.ETag}}
		}
		return nil
	},
}).ToModel()
