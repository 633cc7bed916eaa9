package orchestrator

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// ServiceRouter is an Orchestrator that can point its own service addresses at the edges.
type ServiceRouter interface {
	// RouteServices keeps those addresses pointed at the edges that listen for them, until ctx ends. Every scaler
	// runs it, because edges also stop while no scaler leads. readEdgePorts returns the latest report of each edge,
	// by name, and edgePortsChanged signals a new one. reachesQueue tells a dead edge from a scaler that is cut off.
	RouteServices(
		ctx context.Context, readEdgePorts func() map[string]EdgePorts, edgePortsChanged <-chan struct{},
		reachesQueue func(context.Context) bool,
	)
	// SetHandover tells the leader whether an uninstall has asked for a handover. Until its first call in a term,
	// Services that were handed over stay as they are.
	SetHandover(override.Handover)
	// RoutedServices returns the Services that depend on SlimFaas, sorted by name. The caller must not modify them.
	RoutedServices() []ServiceStatus
	// ServicesWithSelector returns the Services that name a workload but still select pods, sorted by name.
	ServicesWithSelector() []ServiceStatus
}

// ServiceStatus is the state of a Kubernetes Service that names a workload instead of selecting pods.
type ServiceStatus struct {
	Name string // namespace/name
	// Problem continues the sentence "Service NAME …", and Remedy is in full sentences. Both are empty if all is well.
	Problem, Remedy string
	// HandoverSince identifies the handover that has been completed for it, or has failed. It is 0 if there is none.
	HandoverSince int64
}

// EdgePorts is an edge's report of the ports on which it listens for functions.
type EdgePorts struct {
	Open       []uint32
	ReportedAt time.Time
}
