package orchestrator

import (
	"context"
	"maps"
)

// Owners names the function that has each entry of SlimFaas/Host, and each edge port.
type Owners struct {
	Hosts map[string]string
	Ports map[int]string
}

// Equal reports whether both name the same owners.
func (o Owners) Equal(other Owners) bool {
	return maps.Equal(o.Hosts, other.Hosts) && maps.Equal(o.Ports, other.Ports)
}

// OwnerStore is an Orchestrator that can store Owners, so that they outlast a restart of all programs.
type OwnerStore interface {
	// SaveOwners replaces the stored owners. The error is ErrNotFound if this agent stores none.
	SaveOwners(ctx context.Context, owners Owners) error
}

// OwnerSink is a Sink that wants the owners that an OwnerStore has stored.
type OwnerSink interface {
	// RestoreOwners is called before each Reset.
	RestoreOwners(owners Owners)
}
