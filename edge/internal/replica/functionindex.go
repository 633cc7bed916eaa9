package replica

import (
	"cmp"
	"slices"
	"sync"
)

// functionIndex lists functions under keys. Writers hold Set.mu; readers take no lock.
type functionIndex struct {
	lists sync.Map // key → []*Function, sorted by name and never modified
}

func (x *functionIndex) lookup(key string) []*Function {
	value, _ := x.lists.Load(key)
	functions, _ := value.([]*Function)
	return functions
}

func (x *functionIndex) set(key string, f *Function, isListed bool) {
	list := x.lookup(key)
	i, found := slices.BinarySearchFunc(list, f.name, func(other *Function, name string) int {
		return cmp.Compare(other.name, name)
	})
	switch {
	case found == isListed:
	case isListed:
		x.lists.Store(key, slices.Concat(list[:i], []*Function{f}, list[i:]))
	case len(list) == 1:
		x.lists.Delete(key)
	default:
		x.lists.Store(key, slices.Concat(list[:i], list[i+1:]))
	}
}
