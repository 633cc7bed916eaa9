package orchestrator

import (
	"context"
	"time"
)

// ServiceRouter is an Orchestrator that can point its own service addresses at the edges.
type ServiceRouter interface {
	// RouteServices keeps those addresses pointed at the edges that listen for them, until ctx ends. Every scaler
	// runs it, because edges also stop while no scaler leads. readEdgePorts returns the latest report of each edge,
	// by name, and edgePortsChanged signals a new one.
	RouteServices(ctx context.Context, readEdgePorts func() map[string]EdgePorts, edgePortsChanged <-chan struct{})
}

// EdgePorts is an edge's report of the ports on which it listens for functions.
type EdgePorts struct {
	Open       []uint32
	ReportedAt time.Time
}
