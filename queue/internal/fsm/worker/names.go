package worker

import (
	"cmp"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The functions in this file help the leader to choose commands. They maintain one invariant: the calls
// stored under a function name are meant for workers if and only if the name has a record here. A record is
// therefore kept while it has stored calls, and is removed as soon as an orchestrator's workload takes the
// name.
//
// A name is unused while no worker is connected under it.

const (
	// bytesPerName is the average record size that a quota owner's unused names may have when the owner is at
	// its limit. Most records need about 600 bytes.
	bytesPerName = 1 << 10
	// reserveBytes is the space that is freed when all records together have reached maxFunctionBytes.
	reserveBytes = 128 << 10
)

// FunctionInfo describes a function that is served by workers.
type FunctionInfo struct {
	Record  *wire.WorkerFunction
	Workers int // number of connected workers
}

// Functions yields all worker functions in no particular order.
func (s *State) Functions() iter.Seq[FunctionInfo] {
	return func(yield func(FunctionInfo) bool) {
		for _, f := range s.functions {
			if !yield(FunctionInfo{f.record, f.workers}) {
				return
			}
		}
	}
}

// Has reports whether a name belongs to workers, connected or not.
func (s *State) Has(name string) bool { return s.functions[name] != nil }

// HasStoredCalls reports whether unfinished calls or dead letters are stored under a name.
func HasStoredCalls(m *fsm.Machine, name string) bool {
	dead, _ := m.DeadLettersOf(name, [16]byte{})
	for range dead {
		return true
	}
	return m.CountersOf(name).Unfinished() > 0
}

// ReleaseNamesCommand returns the command that deletes the worker functions with the given names and
// unregisters their workers. It returns nil if none of the names belongs to workers.
func (s *State) ReleaseNamesCommand(names map[string]bool) *wire.WorkerCommand {
	c := &wire.WorkerCommand{}
	for name := range names {
		if s.Has(name) {
			c.Forget = append(c.Forget, name)
		}
	}
	if len(c.GetForget()) == 0 {
		return nil
	}
	for id, w := range s.workers {
		if names[w.GetFunction()] {
			c.Leaves = append(c.Leaves, id)
		}
	}
	return c
}

// QuotaOwner returns whose quota a name counts against: the holder of an API key, all external workers
// together, or a namespace.
func QuotaOwner(record *wire.WorkerFunction) string {
	switch {
	case record.GetHolder() != "":
		return record.GetHolder()
	case record.GetNamespace() != "":
		return "namespace:" + record.GetNamespace()
	}
	return "internal"
}

// usage is the number and total record size of a quota owner's unused names.
type usage struct{ names, bytes int }

func (u usage) exceeds(maxNames int) bool {
	return maxNames > 0 && (u.names > maxNames || u.names > 1 && u.bytes/bytesPerName > maxNames)
}

// Evictions returns the unused names to delete, oldest first, so that no quota owner keeps more than maxNames
// of them and there is space for new names. A maxNames of 0 means no limit. Names with stored calls are never
// evicted, and overQuota lists the owners that remain above the limit for that reason.
func Evictions(m *fsm.Machine, maxNames int) (evict []string, overQuota map[string]bool) {
	s := fsm.StateOf[*State](m)
	var unused []*wire.WorkerFunction
	used := map[string]usage{}
	for _, f := range s.functions {
		if f.workers == 0 {
			owner := QuotaOwner(f.record)
			used[owner] = usage{used[owner].names + 1, used[owner].bytes + proto.Size(f.record)}
			unused = append(unused, f.record)
		}
	}
	excess := 0 // bytes to free, from any owner
	if s.functionBytes >= maxFunctionBytes {
		excess = s.functionBytes - maxFunctionBytes + reserveBytes
	} else {
		unused = slices.DeleteFunc(unused, func(r *wire.WorkerFunction) bool {
			return !used[QuotaOwner(r)].exceeds(maxNames)
		})
	}
	slices.SortFunc(unused, func(a, b *wire.WorkerFunction) int {
		return cmp.Or(cmp.Compare(a.GetUntilUnixMs(), b.GetUntilUnixMs()), cmp.Compare(a.GetName(), b.GetName()))
	})
	// Evict from owners above their limit first, and from the others only if that frees too little.
	for _, anyOwner := range []bool{false, true} {
		unused = slices.DeleteFunc(unused, func(r *wire.WorkerFunction) bool {
			owner, size := QuotaOwner(r), proto.Size(r)
			wanted := used[owner].exceeds(maxNames) || anyOwner && excess > 0
			if !wanted || HasStoredCalls(m, r.GetName()) {
				return false
			}
			used[owner] = usage{used[owner].names - 1, used[owner].bytes - size}
			evict, excess = append(evict, r.GetName()), excess-size
			return true
		})
	}
	overQuota = map[string]bool{}
	for owner, u := range used {
		if u.exceeds(maxNames) {
			overQuota[owner] = true
		}
	}
	return evict, overQuota
}
