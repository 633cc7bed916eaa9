// Package boundedmap provides a map that forgets its oldest entries.
package boundedmap

import "iter"

// Map holds the entries that were set last: at least Size of them, and at most twice as many. It is not safe for
// concurrent use.
type Map[K comparable, V any] struct {
	Size         int
	newer, older map[K]V
}

// Get returns the value of a key. isOld means that it will be forgotten soon, unless it is set again.
func (m *Map[K, V]) Get(key K) (value V, isOld, ok bool) {
	if value, ok = m.newer[key]; ok {
		return value, false, true
	}
	value, ok = m.older[key]
	return value, ok, ok
}

// Set stores the value of a key.
func (m *Map[K, V]) Set(key K, value V) {
	delete(m.older, key)
	if m.newer == nil {
		m.newer = map[K]V{}
	}
	m.newer[key] = value
	if len(m.newer) >= m.Size {
		m.older, m.newer = m.newer, nil
	}
}

// Keys returns the keys in no particular order.
func (m *Map[K, V]) Keys() iter.Seq[K] {
	return func(yield func(K) bool) {
		for _, entries := range []map[K]V{m.newer, m.older} {
			for key := range entries {
				if !yield(key) {
					return
				}
			}
		}
	}
}
