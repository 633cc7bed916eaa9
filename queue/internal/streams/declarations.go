package streams

import (
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// declaration is what one function's record says about streams.
type declaration struct {
	streams    []function.StreamSubscription
	unprefixed []string // see function.Specification.StreamsWithoutPrefix
	namespace  string   // see NamespaceOf
	// environment is the real namespace.
	environment string
	// isComplete is false if the record has problems, or comes from a scaler that does not know streams. Such a
	// record neither starts nor ends a subscription.
	isComplete bool
	joinsOnly  bool // the function may not create streams or change their retention
}

func declarationOf(entry *functiontable.Entry) declaration {
	if entry.Record.GetDeleted() {
		return declaration{}
	}
	return declaration{
		streams:     entry.Spec.SubscribeStreams,
		namespace:   NamespaceOf(entry.Record),
		environment: entry.Record.GetNamespace(),
		joinsOnly:   entry.Spec.JoinsStreamsOnly,
		isComplete:  entry.Record.HasStreamList() && len(entry.Record.GetProblems()) == 0 && entry.Err == nil,
		unprefixed:  entry.Spec.StreamsWithoutPrefix,
	}
}

// NamespaceOf returns the namespace whose private streams a function may use. As in the data API, it is empty for
// the namespace of SlimFaas, and if all namespaces trust each other.
func NamespaceOf(record *wire.FunctionRecord) string {
	if record.GetNamespace() == record.GetOwnNamespace() || record.GetTrustsOtherNamespaces() {
		return ""
	}
	return record.GetNamespace()
}

// find returns the declaration of a stream's short name.
func (d declaration) find(storedName string) (function.StreamSubscription, bool) {
	return (&function.Specification{SubscribeStreams: d.streams}).StreamSubscription(stream.ShortName(storedName))
}

// claims counts the functions that name a stream.
type claims struct {
	creators int // those that would create it
	private  int // those that name it as private, even in a record with problems
}

// declarations indexes the functions that name streams. The zero value is empty. It is safe for concurrent use.
type declarations struct {
	mu         sync.RWMutex
	byFunction map[string]declaration // by name in the function table
	byStream   map[string]claims      // by NAME for all namespaces, and by NAME@NAMESPACE
}

// update records a function's new entry, and reports whether that changes the declarations.
func (d *declarations) update(entry *functiontable.Entry) (changed bool) {
	name, current := entry.Record.GetName(), declarationOf(entry)
	d.mu.Lock()
	defer d.mu.Unlock()
	previous := d.byFunction[name]
	if len(previous.streams)+len(current.streams) == 0 {
		return false
	}
	if d.byFunction == nil {
		d.byFunction = map[string]declaration{}
		d.byStream = map[string]claims{}
	}
	d.countClaims(previous, -1)
	d.countClaims(current, 1)
	d.byFunction[name] = current
	if len(current.streams) == 0 {
		delete(d.byFunction, name)
	}
	return !slices.Equal(previous.streams, current.streams) || previous.namespace != current.namespace ||
		previous.isComplete != current.isComplete || previous.joinsOnly != current.joinsOnly ||
		!slices.Equal(previous.unprefixed, current.unprefixed)
}

func (d *declarations) countClaims(declared declaration, delta int) {
	if declared.joinsOnly {
		return
	}
	for _, s := range declared.streams {
		for _, name := range []string{s.Name, environment.Published.Qualify(s.Name, declared.environment)} {
			c := d.byStream[name]
			if declared.isComplete {
				c.creators += delta
			}
			if s.Visibility != function.Public {
				c.private += delta
			}
			d.byStream[name] = c
			if c == (claims{}) {
				delete(d.byStream, name)
			}
		}
	}
}

func (d *declarations) claimsOn(storedName string) claims {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.byStream[storedName]
}

func (d *declarations) isEmpty() bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.byFunction) == 0
}
