package publisher

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// BuildIdentity converts an identity, which may be nil, to its form in the function table.
func BuildIdentity(identity *orchestrator.Identity) *wire.Identity {
	if identity == nil {
		return nil
	}
	built := &wire.Identity{Pending: identity.IsPending}
	if !identity.PendingSince.IsZero() {
		built.PendingSinceUnixMs = identity.PendingSince.UnixMilli()
	}
	for _, address := range identity.Addresses {
		own := &wire.OwnAddress{Ip: address.IP}
		if !address.ExpiresAt.IsZero() {
			own.ExpiresUnixMs = address.ExpiresAt.UnixMilli()
		}
		built.Addresses = append(built.Addresses, own)
	}
	return built
}

// SetDeletedFunctions updates the records that keep the stopping replicas of deleted functions internal, and returns
// those that changed. before is the previous snapshot, or nil. The records are named like those of jobs, from which
// edges of every release take only the addresses.
func (p *Publisher) SetDeletedFunctions(now time.Time, before, after *workload.Snapshot) []*wire.FunctionRecord {
	var records []*wire.FunctionRecord
	for key, f := range after.Deleted {
		spec := function.Default()
		spec.DefaultTrust = f.Spec.DefaultTrust
		record := &wire.FunctionRecord{
			Name:          job.FunctionKeyPrefix + key,
			Namespace:     f.Namespace,
			Kind:          f.Kind,
			Specification: function.Encode(spec),
		}
		for i := range f.Replicas {
			record.Replicas = append(record.Replicas, BuildReplica(&spec, &f.Replicas[i]))
		}
		if record, changed := p.Set(record); changed {
			records = append(records, record)
		}
	}
	if before == nil {
		return records
	}
	for key := range before.Deleted {
		if after.Deleted[key] != nil {
			continue
		}
		if record := p.Delete(now, job.FunctionKeyPrefix+key); record != nil {
			records = append(records, record)
		}
	}
	return records
}

// KindJob is the kind of the records that hold the addresses of job runs.
const KindJob = "Job"

// inheritedRunTTL limits how long the addresses of runs outlive their leader if the next one cannot list the runs.
const inheritedRunTTL = 10 * time.Second

// InheritJobs copies the jobs' records from the previous leader's table. Runs are published only after a term's first
// table, and would be external callers in between.
func (p *Publisher) InheritJobs(now time.Time, records []*wire.FunctionRecord) {
	deadline := now.Add(inheritedRunTTL).UnixMilli()
	for _, record := range records {
		record = proto.CloneOf(record)
		for _, run := range record.GetReplicas() {
			run.State = wire.ReplicaState_REPLICA_STATE_GONE // so that only the addresses with an expiry count
			for _, address := range run.GetIdentity().GetAddresses() {
				if expiry := address.GetExpiresUnixMs(); expiry == 0 || expiry > deadline {
					address.ExpiresUnixMs = deadline
				}
			}
		}
		p.Set(record)
	}
}

// JobNamespaces returns the namespace of each job that has a record.
func (p *Publisher) JobNamespaces() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	namespaces := map[string]string{}
	for name, record := range p.records {
		if record.GetKind() == KindJob {
			namespaces[strings.TrimPrefix(name, job.FunctionKeyPrefix)] = record.GetNamespace()
		}
	}
	return namespaces
}
