package orchestrator

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Namespace is a Kubernetes Namespace. It is immutable.
type Namespace struct {
	Name      string
	UID       string // tells it from earlier and later ones of its name
	CreatedAt time.Time
	// IsAnnotated is true if it has an annotation of SlimFaas, and Settings is what those say.
	IsAnnotated bool
	Settings    function.Namespace
}

// A NamespaceSink is a Sink that wants to know the Namespaces. It is told of them only if all are watched.
type NamespaceSink interface {
	// ResetNamespaces precedes each Reset. If isCurrent is false, Namespaces may not be read, and these are the last
	// known ones.
	ResetNamespaces(byName map[string]*Namespace, isCurrent bool)
	NamespaceChanged(*Namespace)
	NamespaceDeleted(name string)
}

// A NamespaceLister is an Orchestrator that can list Namespaces without a cache.
type NamespaceLister interface {
	// ListNamespaces returns all Namespaces that existed at some time during the call, by name, or an error.
	ListNamespaces(ctx context.Context) (map[string]*Namespace, error)
}

// HostReport says what has become of a function's SlimFaas/Host.
type HostReport struct {
	Served string // the entries that reach it
	Lost   string // why the others do not
}

// A HostReporter is an Orchestrator that shows a function's host names on its workload.
type HostReporter interface {
	// ReportHosts takes the leader's reports on all functions with host names, by Workload.Key. It does not block.
	ReportHosts(byKey map[string]HostReport)
}
