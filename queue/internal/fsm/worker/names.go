package worker

import (
	"cmp"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The functions of this file help the leader to choose commands. They keep one invariant: the calls that are stored
// under a name are meant for workers if, and only if, the name has a record here. So a record stays while it has stored
// calls, and goes as soon as a workload takes the name.

const (
	// bytesPerName is the average size that a holder's departed names may have at the cap. Most need about 600 bytes.
	bytesPerName = 1 << 10
	// reserveBytes is the space that is freed when the records of all holders together have reached their limit.
	reserveBytes = 128 << 10
)

// Name describes a function of workers.
type Name struct {
	Record  *wire.WorkerFunction
	Workers int
}

// Names returns all functions of workers, in no order.
func (s *State) Names() iter.Seq[Name] {
	return func(yield func(Name) bool) {
		for _, f := range s.functions {
			if !yield(Name{f.record, f.workers}) {
				return
			}
		}
	}
}

// Has reports whether a name belongs to workers, connected or not.
func (s *State) Has(name string) bool { return s.functions[name] != nil }

// HasStoredCalls reports whether unfinished calls or dead letters are stored under a name.
func HasStoredCalls(m *fsm.Machine, name string) bool {
	dead, _ := m.DeadOf(name, [16]byte{})
	for range dead {
		return true
	}
	return m.CountersOf(name).Unfinished() > 0
}

// Release returns the command that takes names away from workers, including connected ones. It returns nil if workers
// have none of the names.
func (s *State) Release(names map[string]bool) *wire.WorkerCommand {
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

// Holder returns whose quota a name counts against: an API key's holder, all external workers, or a namespace.
func Holder(record *wire.WorkerFunction) string {
	switch {
	case record.GetHolder() != "":
		return record.GetHolder()
	case record.GetNamespace() != "":
		return "namespace:" + record.GetNamespace()
	}
	return "internal"
}

// usage is what the departed names of a holder take up.
type usage struct{ names, bytes int }

func (u usage) exceeds(maxNames int) bool {
	return maxNames > 0 && (u.names > maxNames || u.names > 1 && u.bytes/bytesPerName > maxNames)
}

// Evictions returns the departed names to forget, oldest first, so that no holder keeps more than maxNames of them
// (0: any number) and new names fit. Names with stored calls are never evicted; full has the holders that remain above
// the cap for that reason.
func Evictions(m *fsm.Machine, maxNames int) (evict []string, full map[string]bool) {
	s := fsm.StateOf[*State](m)
	var departed []*wire.WorkerFunction
	used := map[string]usage{}
	for _, f := range s.functions {
		if f.workers == 0 {
			holder := Holder(f.record)
			used[holder] = usage{used[holder].names + 1, used[holder].bytes + proto.Size(f.record)}
			departed = append(departed, f.record)
		}
	}
	excess := 0 // bytes that any holder's names may free
	if s.bytes >= maxFunctionBytes {
		excess = s.bytes - maxFunctionBytes + reserveBytes
	} else {
		departed = slices.DeleteFunc(departed, func(r *wire.WorkerFunction) bool {
			return !used[Holder(r)].exceeds(maxNames)
		})
	}
	slices.SortFunc(departed, func(a, b *wire.WorkerFunction) int {
		return cmp.Or(cmp.Compare(a.GetUntilUnixMs(), b.GetUntilUnixMs()), cmp.Compare(a.GetName(), b.GetName()))
	})
	// Holders above their cap give up names first, and all others only if that frees too little.
	for _, anyHolder := range []bool{false, true} {
		departed = slices.DeleteFunc(departed, func(r *wire.WorkerFunction) bool {
			holder, size := Holder(r), proto.Size(r)
			wanted := used[holder].exceeds(maxNames) || anyHolder && excess > 0
			if !wanted || HasStoredCalls(m, r.GetName()) {
				return false
			}
			used[holder] = usage{used[holder].names - 1, used[holder].bytes - size}
			evict, excess = append(evict, r.GetName()), excess-size
			return true
		})
	}
	full = map[string]bool{}
	for holder, u := range used {
		if u.exceeds(maxNames) {
			full[holder] = true
		}
	}
	return evict, full
}
