package orchestrator

import "time"

// Identity holds the addresses by which edges recognize a replica or job run as a caller. Nobody else has them.
type Identity struct {
	Addresses []OwnAddress
	// IsPending means that it may already be using an address that the orchestrator has not reported yet.
	IsPending bool
	// PendingSince is when it could begin to run. It is zero if that is unknown, or IsPending is false.
	PendingSince time.Time
}

// OwnAddress is an IP address of a replica or job run that has not exited.
type OwnAddress struct {
	IP string
	// ExpiresAt is the end of the owner's grace period, or zero. A node that is lost never reports the exit.
	ExpiresAt time.Time
}

// IsEmpty reports whether no address is known or expected. id may be nil.
func (id *Identity) IsEmpty() bool { return id == nil || (len(id.Addresses) == 0 && !id.IsPending) }

// DeletedWorkloadSink is a Sink that also follows the replicas that outlive their workload.
type DeletedWorkloadSink interface {
	// DeletedWorkloadChanged delivers the remaining replicas of a deleted workload. The first call precedes
	// WorkloadDeleted, and the last one has no replicas.
	DeletedWorkloadChanged(Workload)
	// ResetDeletedWorkloads replaces all such workloads, and precedes each Reset. Annotations are nil if the driver
	// never saw the workload, which therefore may not have been a function.
	ResetDeletedWorkloads([]Workload)
}
