package access

import (
	"net/netip"

	"github.com/slimfaas/slimfaas/shared/function"
)

// An Action is something that a principal may or may not do. The zero value is denied to everyone.
type Action uint8

// The actions.
const (
	// Each route names one of these actions, and the request pipeline decides it before the handler runs.

	ReadStatus     Action = iota + 1 // read the overview, the functions' status or health
	ReadMetrics                      // read /metrics
	LoadDashboard                    // load the dashboard's static files
	Call                             // call a path of a function
	ReportResult                     // report the result of an async call, whose secret ID is the only permission needed
	FindCall                         // look up an async call, for ManageCall or ReadResult
	Wake                             // wake a function, or all functions
	Publish                          // publish an event or a stream message, whoever may then receive it
	UseStreams                       // use /data/streams; the queue decides for each stream
	UseData                          // use /data
	ListJobs                         // list the jobs; for this action and the next two, the queue decides for each job
	ManageRuns                       // list a job's runs and schedules, or read or cancel a run
	StartRuns                        // start a run, or change schedules
	RegisterWorker                   // connect as a worker
	Operate                          // use the operator routes

	// These are decided when their resource is known.

	Connect          // connect to a function's TCP port
	Relay            // pass X-Forwarded-For, -Proto and -Host on to a function, as a replica
	ManageCall       // read the status of an async call, or cancel it
	ReadResult       // read the stored response to an async call
	ReachSubscriber  // have an event delivered to a function
	DelayFreely      // delay an async call beyond EDGE_KEYLESS_MAX_DELAY
	ExceedQuota      // be exempt from the per-caller limits
	ChooseNamespace  // use the data of any namespace
	ChooseWorkerName // register any function name as a worker

	// These decide what a response reveals.

	SeeVersion      // the edge's version
	SeeReplicaCount // a function's replica count, instead of 0 or 1
	SeeScaling      // a function's exact state, and the reason for its replica count
	SeeSettings     // a function's settings, replicas and queue length
	SeeDependencies // the name of a paused dependency
	SeeFailures     // why a call has failed or is waiting
	SeeOutput       // what a function's replicas have printed, where a status quotes it; see Restricted
	SeeInternalPort // the number of the internal port, even if it is not published
	SeeRunOutput    // what a job run has printed
	SeeRunResults   // in the list of jobs, how their last runs have ended
)

// IsOpenToReplicas reports whether being a replica or a job run can help a caller to perform a route's action.
func (a Action) IsOpenToReplicas() bool { return a != 0 && a != LoadDashboard && a != Operate }

// Function is a read-only view of a function. *replica.Function implements it.
type Function interface {
	Spec() *function.Specification
	Namespace() string
	Trusts(netip.Addr) bool
	TrustsRelay(netip.Addr) bool
	IsNamespacePod(netip.Addr) bool
	AcceptsEventsFrom(netip.Addr) bool
}

// A Resource is what an action applies to. An action reads only the fields that concern it.
type Resource struct {
	// Function is nil if the action concerns no function, or one that does not exist.
	Function Function
	// Path is the raw path that the function receives.
	Path string
	// IsPreflight marks a CORS preflight request, with which browsers send no key.
	IsPreflight bool
	// BypassesOwnAddress marks a call of a function that has a host name or Service of its own, at another address.
	BypassesOwnAddress bool
	// IsStreamDelivery marks an async call that delivers a stream message.
	IsStreamDelivery bool
	// HasPrivatePath marks an async call whose path is private, whatever Path says.
	HasPrivatePath bool
	// Event is the name of an event.
	Event string
	// Namespace is the namespace that a data request asks for, if any.
	Namespace string
	// AllowFrom lists the networks that a TCP port admits besides internal callers.
	AllowFrom []netip.Prefix
	// AllowNamespace marks a TCP port that admits the pods of the function's Kubernetes namespace.
	AllowNamespace bool
}
