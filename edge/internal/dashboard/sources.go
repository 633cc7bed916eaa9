package dashboard

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// FunctionTable is the part of *functiontable.Table that a Collector uses.
type FunctionTable interface {
	// Synced reports whether the edge has received the complete table.
	Synced() bool
}

// Edge is this edge, which reaches the others over the bus. *peers.Edge implements it.
type Edge interface {
	// TableDigest returns the summary of this edge's function table, which includes the name of the leading scaler.
	TableDigest() *wire.TableDigest
	// SubscribeLoadReports passes the edges' load reports to handle until stop is called.
	SubscribeLoadReports(handle func(*wire.LoadReport)) (stop func())
	// RequestLoadReports asks the other edges to report the load of all functions, not only what has changed.
	RequestLoadReports()
	// QueryLoad asks the other edges about the given functions and those that have problems there, and passes the
	// replies to handle until stop is called.
	QueryLoad(functions []string, handle func(*wire.LoadReport)) (stop func(), err error)
}

// Roster is the part of *events.Roster that a Collector uses.
type Roster interface {
	// Peers returns the IDs of the other edges. An edge gets a new ID each time that it starts.
	Peers() []string
}

// Waker is the part of *wake.Waker that a Collector uses.
type Waker interface {
	// TypicalStartDuration returns a function's usual cold start time, or 0 if unknown.
	TypicalStartDuration(*replica.Function) time.Duration
}

// Queue is the part of *queueclient.Client that this package uses.
type Queue interface {
	// Demand returns the number of async calls of each function.
	Demand(context.Context) (*wire.DemandReport, error)
	// DemandWithHealth adds the dead letters and the age of waiting calls.
	DemandWithHealth(context.Context) (*wire.DemandReport, error)
	// Cluster returns the queue's nodes and its leader.
	Cluster(context.Context) (*wire.ClusterResponse, error)
}
