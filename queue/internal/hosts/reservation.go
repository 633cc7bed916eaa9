// Package hosts remembers the host names that functions use or have used. A front proxy may keep sending requests for
// the host of a function that has vanished, and edges must not serve their own routes under it (ADR 69).
package hosts

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Reservation is a stored host name or wildcard.
type Reservation struct {
	Host     string
	Function string
	source   string // tells functions of one name apart; ignoredSource for a workload that is ignored
	// vanishOrder is 0 while the function exists, and otherwise higher the later it vanished.
	vanishOrder int32
}

const (
	ignoredSource = "ignored"
	// previewSourcePrefix starts the source of a function in a preview, which is thus known as one after its deletion.
	previewSourcePrefix = "preview-"
)

// State says why a host is reserved.
type State string

// Values of State.
const (
	Claimed  State = "Claimed"
	Ignored  State = "Ignored" // its workload is ignored, because another has the same name
	Vanished State = "Vanished"
)

// State returns why the host is reserved.
func (r Reservation) State() State {
	switch {
	case r.vanishOrder > 0:
		return Vanished
	case r.source == ignoredSource:
		return Ignored
	default:
		return Claimed
	}
}

// List returns the stored reservations, sorted by host.
func List(m *fsm.Machine) []Reservation {
	var all []Reservation
	for override := range m.HostOverrides() {
		host, owner, _ := strings.Cut(strings.TrimPrefix(override.Function, fsm.HostOverridePrefix), " ")
		source, function, _ := strings.Cut(owner, " ")
		all = append(all, Reservation{Host: host, Function: function, source: source, vanishOrder: override.Replicas})
	}
	slices.SortFunc(all, func(a, b Reservation) int { return cmp.Compare(a.Host, b.Host) })
	return all
}

// storeCommand stores r as an override, which every release keeps without acting on it.
func (r Reservation) storeCommand() raftcmd.SetOverride {
	return raftcmd.SetOverride{
		Function:    fsm.HostOverridePrefix + r.Host + " " + r.source + " " + r.Function,
		Replicas:    r.vanishOrder,
		UntilUnixMs: math.MaxInt64,
	}
}

func (r Reservation) deleteCommand() raftcmd.SetOverride {
	return raftcmd.SetOverride{Function: r.storeCommand().Function, Replicas: -1}
}
