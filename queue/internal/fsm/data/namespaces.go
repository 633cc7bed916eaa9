package data

import (
	"bytes"
	"iter"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Namespaces returns the namespaces that have an item, even an expired one. It reads one item of each.
func (s *State) Namespaces() map[string]bool {
	namespaces := map[string]bool{}
	for t := tableSets; t <= tableFiles; t++ {
		for from, found := "", true; found; {
			found = false
			for r := range s.indexes[t].recordsFrom(from) {
				namespace, _, _ := bytes.Cut(r.key(), []byte{0})
				namespaces[string(namespace)] = true
				from = string(namespace) + "\x01"
				found = true
				break
			}
		}
	}
	return namespaces
}

// ItemsOf yields the unexpired values, hashsets and files of a namespace.
func (s *State) ItemsOf(namespace string, nowMs int64) iter.Seq2[wire.DataTable, Item] {
	prefix := Key(namespace, "")
	return func(yield func(wire.DataTable, Item) bool) {
		for t := tableSets; t <= tableFiles; t++ {
			for r := range s.indexes[t].recordsFrom(prefix) {
				if !bytes.HasPrefix(r.key(), []byte(prefix)) {
					break
				}
				if item, _ := r.decodeItem(); !item.IsExpired(nowMs) && !yield(wire.DataTable(t), item) {
					return
				}
			}
		}
	}
}
