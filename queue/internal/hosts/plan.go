package hosts

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
)

// maxVanished is how many hosts of vanished functions are kept.
const maxVanished = 10_000

// declaration is what a function's record says about hosts.
type declaration struct {
	source              string
	hosts, ignoredHosts []string
	isIncomplete        bool // the record has problems, so it may lack hosts that the function is meant to have
}

func declarationOf(e *functiontable.Entry) declaration {
	record := e.Record
	sum := sha256.Sum256([]byte(record.GetKind() + "/" + record.GetNamespace() + "/" + record.GetProject()))
	d := declaration{
		source:       hex.EncodeToString(sum[:8]),
		ignoredHosts: record.GetIgnoredHosts(),
		isIncomplete: e.Err != nil || len(record.GetProblems()) > 0,
	}
	if record.GetInPreview() {
		d.source = previewSourcePrefix + d.source
	}
	for _, entry := range e.Spec.HostEntries() {
		d.hosts = append(d.hosts, entry.Host)
	}
	return d
}

func (d declaration) equal(other declaration) bool {
	return d.source == other.source && d.isIncomplete == other.isIncomplete &&
		slices.Equal(d.hosts, other.hosts) && slices.Equal(d.ignoredHosts, other.ignoredHosts)
}

// claimsByHost returns one reservation for each host that is declared, preferring functions that are not ignored.
func claimsByHost(functions map[string]declaration) map[string]Reservation {
	claims := map[string]Reservation{}
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		d := functions[name]
		for _, host := range d.hosts {
			claims[host] = Reservation{Host: host, Function: name, source: d.source}
		}
		for _, host := range d.ignoredHosts {
			if _, ok := claims[host]; !ok {
				claims[host] = Reservation{Host: host, Function: name, source: ignoredSource}
			}
		}
	}
	return claims
}

// plan returns the commands that bring the stored reservations in line with the functions. Deletions come last, so
// that a host which changes hands stays reserved even if only the first commands are committed.
func plan(stored []Reservation, functions map[string]declaration) []raftcmd.Command {
	claims := claimsByHost(functions)
	unstored := maps.Clone(claims)
	var lastOrder int32
	for _, r := range stored {
		lastOrder = max(lastOrder, r.vanishOrder)
	}
	var writes, deletions []raftcmd.Command
	var vanished []Reservation
	for _, r := range stored {
		claim, isClaimed := claims[r.Host]
		owner := functions[r.Function]
		switch {
		case claim == r:
			delete(unstored, r.Host)
		case claim.Function == r.Function && claim.source == r.source: // it has returned, and its claim overwrites r
		case isClaimed:
			deletions = append(deletions, r.deleteCommand())
		case r.State() == Vanished:
			vanished = append(vanished, r)
		case owner.source != r.source:
			r.vanishOrder = lastOrder + 1
			vanished = append(vanished, r)
			writes = append(writes, r.storeCommand())
		case !owner.isIncomplete: // the host was removed from an existing function
			deletions = append(deletions, r.deleteCommand())
		}
	}
	for _, host := range slices.Sorted(maps.Keys(unstored)) {
		writes = append(writes, unstored[host].storeCommand())
	}
	slices.SortStableFunc(vanished, func(a, b Reservation) int { return cmp.Compare(a.vanishOrder, b.vanishOrder) })
	for _, r := range vanished[:max(0, len(vanished)-maxVanished)] {
		deletions = append(deletions, r.deleteCommand())
	}
	return append(writes, deletions...)
}
