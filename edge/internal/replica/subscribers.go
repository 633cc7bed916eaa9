package replica

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/function"
)

// eventIndex has what publishing needs to know about all functions, so that an event costs nothing for functions that
// do not subscribe to it. Writers hold Set.mu; readers take no lock.
type eventIndex struct {
	subscribers sync.Map             // event name → []*Function, sorted by name and never modified
	namespaces  map[string]int       // number of functions in each namespace
	namespaceOf map[*Function]string // the namespace under which each function is counted
	multiple    atomic.Bool          // there is more than one namespace
}

// Subscribers returns the functions that subscribe to an event, sorted by name. The caller must not modify the slice.
func (s *Set) Subscribers(event string) []*Function { return s.events.lookup(event) }

// HasMultipleNamespaces reports whether the functions are in more than one namespace.
func (s *Set) HasMultipleNamespaces() bool { return s.events.multiple.Load() }

func (e *eventIndex) lookup(event string) []*Function {
	value, _ := e.subscribers.Load(event)
	functions, _ := value.([]*Function)
	return functions
}

// update records that a function has changed from one view to another. A nil view means that it does not exist.
func (e *eventIndex) update(f *Function, before, after *view) {
	var current []function.Subscription
	if after != nil {
		current = after.spec.SubscribeEvents
	}
	for _, subscription := range current {
		e.setSubscribed(f, subscription.Name, true)
	}
	if before != nil {
		for _, old := range before.spec.SubscribeEvents {
			if !slices.ContainsFunc(current, func(s function.Subscription) bool { return s.Name == old.Name }) {
				e.setSubscribed(f, old.Name, false)
			}
		}
	}
	e.countNamespace(f, after)
}

func (e *eventIndex) countNamespace(f *Function, after *view) {
	if e.namespaces == nil {
		e.namespaces, e.namespaceOf = map[string]int{}, map[*Function]string{}
	}
	if old, counted := e.namespaceOf[f]; counted {
		delete(e.namespaceOf, f)
		e.namespaces[old]--
		if e.namespaces[old] == 0 {
			delete(e.namespaces, old)
		}
	}
	if after != nil {
		e.namespaceOf[f] = after.record.GetNamespace()
		e.namespaces[after.record.GetNamespace()]++
	}
	e.multiple.Store(len(e.namespaces) > 1)
}

func (e *eventIndex) setSubscribed(f *Function, event string, subscribed bool) {
	all := e.lookup(event)
	i, found := slices.BinarySearchFunc(all, f.name, func(g *Function, name string) int {
		return cmp.Compare(g.name, name)
	})
	switch {
	case found == subscribed:
	case subscribed:
		e.subscribers.Store(event, slices.Concat(all[:i], []*Function{f}, all[i:]))
	case len(all) == 1:
		e.subscribers.Delete(event)
	default:
		e.subscribers.Store(event, slices.Concat(all[:i], all[i+1:]))
	}
}
