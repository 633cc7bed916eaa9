// Package naming translates between the names in the function table, the list of all functions that SlimFaas
// serves, and the names under which the queue stores their calls.
//
// On Kubernetes, SlimFaas watches one or more namespaces for workloads. The table calls a workload "api"
// while one namespace is watched and "api.shop" while several are. A stored name must keep its meaning when
// that changes, so it depends only on the workload and on the home namespace, which the Raft leader records
// once:
//
//   - If one namespace is watched at that moment, it is the home. Its workloads are stored as "api", and others
//     as "api@shop". A dot would be ambiguous, because a workload of the home may itself be called "api.shop".
//   - If several are watched, there is no home, and every workload is stored as "api.shop".
//
// A function's stored name therefore equals its name in the function table until the set of watched
// namespaces changes. The two are always equal on platforms other than Kubernetes, and for functions served
// by workers (processes that connect to SlimFaas by themselves instead of being started by it).
package naming

import (
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The state machine has no record type for the home namespace, so it is stored as a replica override
// (normally a replica count that an operator sets for a function) that in effect never expires, under a name
// that no function can have. The prefix and the separator are part of the stored format.
const (
	homeMarkerPrefix   = "home-namespace/" // followed by the namespace, which is empty if there is no home
	homeMarkerTTL      = 100 * 365 * 24 * time.Hour
	namespaceSeparator = "@"
)

// HomeNamespaceCommand returns the command that records the home namespace, given the function table's record
// of any Kubernetes workload.
func HomeNamespaceCommand(record *wire.FunctionRecord, now time.Time) raftcmd.SetOverride {
	name := homeMarkerPrefix
	// Workload always has the form name.namespace. Name differs from it only if a single namespace is
	// watched, and that namespace then becomes the home.
	if record.GetName() != record.GetWorkload() {
		name += record.GetNamespace()
	}
	return raftcmd.SetOverride{Function: name, UntilUnixMs: now.Add(homeMarkerTTL).UnixMilli()}
}

// workload identifies a Kubernetes workload. namespace is empty if it is not known.
type workload struct{ name, namespace string }

// parseWorkload splits name.namespace. A name may contain dots, but a namespace cannot.
func parseWorkload(qualified string) workload {
	name, namespace, _ := strings.CutLast(qualified, ".")
	return workload{name, namespace}
}

func (w workload) qualified() string { return w.name + "." + w.namespace }

// homeNamespace is the namespace that short stored names refer to. It is empty if there is none.
type homeNamespace string

// toStoredName returns the stored name of a workload.
func (h homeNamespace) toStoredName(w workload) string {
	switch {
	case w.namespace == string(h):
		return w.name
	case h == "":
		return w.qualified()
	default:
		return w.name + namespaceSeparator + w.namespace
	}
}

// toWorkload is the inverse of toStoredName.
func (h homeNamespace) toWorkload(storedName string) workload {
	name, namespace, found := strings.Cut(storedName, namespaceSeparator)
	switch {
	case found:
		return workload{name, namespace}
	case h == "":
		return parseWorkload(storedName)
	default:
		return workload{storedName, string(h)}
	}
}
