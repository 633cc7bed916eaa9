package worker

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// State keeps a record (wire.WorkerFunction) for each function name that workers have registered. A name is unused
// while no worker is connected under it.
//
// The code in this file only reads State, to tell the Raft leader which records to delete. The calls stored under a
// name go to workers if and only if the name has a record. A record must therefore stay while calls are stored under
// its name, and must go as soon as a deployed workload takes that name, which one of another namespace cannot while the
// name is in use. While only results, keys or stream messages remain, a removed name is reserved: its record shrinks to
// what keeps other namespaces out.

const (
	// quotaBytesPerName converts the limit on the number of unused names (maxNames in NamesToEvict) into a limit
	// on bytes: a quota owner (see QuotaOwner) may keep this many bytes of records for each allowed name.
	// Most records need about 600 bytes.
	quotaBytesPerName = 1 << 10
	// evictionHeadroomBytes is the space that is freed when all function records together have reached
	// maxTotalFunctionBytes.
	evictionHeadroomBytes = 128 << 10
	// reservedUntilUnixMs is the expiry of a reserved name, the earliest that a record can have.
	reservedUntilUnixMs = 1
)

// FunctionInfo describes a function that is served by workers.
type FunctionInfo struct {
	// Record is the function's replicated entry, with its name, configuration and expiry.
	Record      *wire.WorkerFunction
	WorkerCount int // number of connected workers
}

// Functions yields all worker functions in no particular order.
func (s *State) Functions() iter.Seq[FunctionInfo] {
	return func(yield func(FunctionInfo) bool) {
		for _, f := range s.functions {
			if !yield(FunctionInfo{f.record, f.workerCount}) {
				return
			}
		}
	}
}

// HasFunction reports whether a name belongs to workers, connected or not.
func (s *State) HasFunction(name string) bool { return s.functions[name] != nil }

// IsReserved reports whether a name has been removed, but still belongs to its namespace.
func (s *State) IsReserved(name string) bool {
	return s.HasFunction(name) && s.functions[name].record.GetUntilUnixMs() == reservedUntilUnixMs
}

// NamespaceOf returns the namespace to which a name belongs. ok is false if it does not belong to workers.
func (s *State) NamespaceOf(name string) (namespace string, ok bool) {
	if !s.HasFunction(name) {
		return "", false
	}
	return s.functions[name].record.GetNamespace(), true
}

// HolderOf returns who has registered a name. See wire.WorkerFunction.
func (s *State) HolderOf(name string) string {
	if !s.HasFunction(name) {
		return ""
	}
	return s.functions[name].record.GetHolder()
}

// IsInUse reports whether anything is stored under a name, including stream messages that are not calls yet. Such
// a name must not pass to another namespace.
func IsInUse(m *fsm.Machine, name string) bool {
	return m.StoresAnythingOf(name) || fsm.StateOf[*stream.State](m).HasBacklog(name)
}

// HasStoredCalls reports whether unfinished calls or dead letters are stored under a name.
func HasStoredCalls(m *fsm.Machine, name string) bool {
	// The zero ID starts the listing at the newest dead letter.
	deadLetters, _ := m.DeadLettersOf(name, [16]byte{})
	for range deadLetters {
		return true
	}
	return m.CountersOf(name).Unfinished() > 0
}

// DeleteNamesCommand returns the command that deletes the worker functions with the given names and
// unregisters their workers. It returns nil if none of the names belongs to workers.
func (s *State) DeleteNamesCommand(names map[string]bool) *wire.WorkerCommand {
	c := &wire.WorkerCommand{}
	for name := range names {
		if s.HasFunction(name) {
			c.Forget = append(c.Forget, name) // functions to delete
		}
	}
	if len(c.GetForget()) == 0 {
		return nil
	}
	for id, w := range s.workers {
		if names[w.GetFunction()] {
			c.Leaves = append(c.Leaves, id) // workers to unregister
		}
	}
	return c
}

// RemoveNamesCommands returns the commands that delete unused names, or reserve those that are in use.
//
// To reserve a name, a worker without settings joins and leaves at once, which nodes of every release apply in the
// same way. That join is refused if a real worker has registered in the meantime.
func RemoveNamesCommands(m *fsm.Machine, names []string) (commands []*wire.WorkerCommand) {
	s := fsm.StateOf[*State](m)
	removal := &wire.WorkerCommand{KeepMs: math.MinInt64}
	for _, name := range names {
		if !s.HasFunction(name) || !IsInUse(m, name) {
			removal.Forget = append(removal.Forget, name)
			continue
		}
		placeholder := &wire.Worker{Id: "reserve/" + name, Function: name}
		commands = append(commands, &wire.WorkerCommand{Join: &wire.WorkerJoin{
			Worker:         placeholder,
			Function:       reservationOf(s.functions[name].record),
			HasStoredState: true,
		}})
		removal.Leaves = append(removal.Leaves, placeholder.GetId())
	}
	return append(commands, removal)
}

func reservationOf(record *wire.WorkerFunction) *wire.WorkerFunction {
	return &wire.WorkerFunction{
		Name:        record.GetName(),
		Namespace:   record.GetNamespace(),
		Holder:      record.GetHolder(),
		UntilUnixMs: reservedUntilUnixMs,
	}
}

// QuotaOwner returns whose quota a name counts against: the holder of an API key, all other external workers
// together, or the namespace of an internal worker. "internal" stands for SlimFaas's own namespace.
func QuotaOwner(record *wire.WorkerFunction) string {
	switch {
	case record.GetHolder() != "": // who registered the name: an API key's owner, or "external"
		return record.GetHolder()
	case record.GetNamespace() != "":
		return "namespace:" + record.GetNamespace()
	}
	return "internal"
}

// unusedNameUsage is the number and total record size of a quota owner's unused names.
type unusedNameUsage struct{ nameCount, bytes int }

// exceedsQuota reports whether there are more than maxNames names, or several names whose records take more
// than quotaBytesPerName for each allowed name. A maxNames of 0 means no limit.
func (u unusedNameUsage) exceedsQuota(maxNames int) bool {
	return maxNames > 0 && (u.nameCount > maxNames || (u.nameCount > 1 && u.bytes/quotaBytesPerName > maxNames))
}

// NamesToEvict returns the unused names to delete, oldest first, so that no quota owner keeps more than maxNames
// of them and there is space for new names. A maxNames of 0 means no limit. Names with stored calls are never
// evicted, and overQuota lists the owners that remain above the limit for that reason. Reserved names are small, and
// have a limit of their own.
func NamesToEvict(m *fsm.Machine, maxNames int) (namesToEvict []string, overQuota map[string]bool) {
	s := fsm.StateOf[*State](m)
	var unusedRecords []*wire.WorkerFunction
	usageByOwner := map[string]unusedNameUsage{}
	reservedBytesByOwner := map[string]int{}
	for name, f := range s.functions {
		owner := QuotaOwner(f.record)
		if s.IsReserved(name) {
			reservedBytesByOwner[owner] += proto.Size(f.record)
		} else if f.workerCount == 0 {
			usageByOwner[owner] = unusedNameUsage{
				usageByOwner[owner].nameCount + 1, usageByOwner[owner].bytes + proto.Size(f.record),
			}
			unusedRecords = append(unusedRecords, f.record)
		}
	}
	bytesToFree := 0 // how far to shrink the records of all owners together
	if s.functionBytes >= maxTotalFunctionBytes {
		bytesToFree = s.functionBytes - maxTotalFunctionBytes + evictionHeadroomBytes
	} else {
		unusedRecords = slices.DeleteFunc(unusedRecords, func(r *wire.WorkerFunction) bool {
			return !usageByOwner[QuotaOwner(r)].exceedsQuota(maxNames)
		})
	}
	// UntilUnixMs is when an unused name expires, so this sorts the names that have been unused the longest
	// first.
	slices.SortFunc(unusedRecords, func(a, b *wire.WorkerFunction) int {
		return cmp.Or(cmp.Compare(a.GetUntilUnixMs(), b.GetUntilUnixMs()), cmp.Compare(a.GetName(), b.GetName()))
	})
	// Evict from owners above their limit first, and from the others only if that frees too little.
	for _, evictFromAnyOwner := range []bool{false, true} {
		unusedRecords = slices.DeleteFunc(unusedRecords, func(r *wire.WorkerFunction) bool {
			owner, size := QuotaOwner(r), proto.Size(r)
			shouldEvict := usageByOwner[owner].exceedsQuota(maxNames) || (evictFromAnyOwner && bytesToFree > 0)
			if !shouldEvict || HasStoredCalls(m, r.GetName()) {
				return false
			}
			usageByOwner[owner] = unusedNameUsage{usageByOwner[owner].nameCount - 1, usageByOwner[owner].bytes - size}
			namesToEvict, bytesToFree = append(namesToEvict, r.GetName()), bytesToFree-size
			return true
		})
	}
	overQuota = map[string]bool{}
	for owner, u := range usageByOwner {
		if u.exceedsQuota(maxNames) {
			overQuota[owner] = true
		}
	}
	for owner, bytes := range reservedBytesByOwner {
		if maxNames > 0 && bytes/quotaBytesPerName > maxNames {
			overQuota[owner] = true
		}
	}
	return namesToEvict, overQuota
}
