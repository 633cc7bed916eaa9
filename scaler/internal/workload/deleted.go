package workload

import (
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ orchestrator.DeletedWorkloadSink = (*Set)(nil)

type replicaAddress struct{ namespace, replica, ip string }

// DeletedWorkloadChanged implements orchestrator.DeletedWorkloadSink.
func (s *Set) DeletedWorkloadChanged(workload orchestrator.Workload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.putDeleted(workload)
	s.invalidateSnapshot()
}

func (s *Set) putDeleted(workload orchestrator.Workload) {
	if len(workload.Replicas) == 0 {
		delete(s.deleted, workload.Key)
		return
	}
	spec, _ := function.Parse(workload.Name, workload.Annotations) // its problems were reported while it existed
	s.deleted[workload.Key] = &Function{Workload: workload, Spec: &spec}
}

// ResetDeletedWorkloads implements orchestrator.DeletedWorkloadSink.
func (s *Set) ResetDeletedWorkloads(workloads []orchestrator.Workload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.synced {
		previous := s.buildSnapshot()
		s.formerReplicas = map[replicaAddress]function.Trust{}
		s.rememberReplicas(previous.Functions)
		s.rememberReplicas(previous.Deleted)
	}
	clear(s.deleted)
	for i := range workloads {
		s.putDeleted(workloads[i])
	}
	s.invalidateSnapshot()
}

func (s *Set) rememberReplicas(functions map[string]*Function) {
	for _, f := range functions {
		for i := range f.Replicas {
			r := &f.Replicas[i]
			if r.Identity == nil {
				continue
			}
			for _, address := range r.Identity.Addresses {
				if address.ExpiresAt.IsZero() || address.ExpiresAt.After(s.now()) {
					s.formerReplicas[replicaAddress{f.Namespace, r.Name, address.IP}] = f.Spec.DefaultTrust
				}
			}
		}
	}
}

// InheritReplicas takes the replicas' addresses from the previous leader's function table. Nothing else shows that a
// workload which was deleted before this scaler started was a function, and whether it was trusted.
func (s *Set) InheritReplicas(records []*wire.FunctionRecord) {
	former := map[replicaAddress]function.Trust{}
	for _, record := range records {
		spec, err := function.Decode(record.GetSpecification())
		if err != nil {
			continue
		}
		for _, r := range record.GetReplicas() {
			for _, address := range r.GetIdentity().GetAddresses() {
				if expiry := address.GetExpiresUnixMs(); expiry == 0 || expiry > s.now().UnixMilli() {
					former[replicaAddress{record.GetNamespace(), r.GetName(), address.GetIp()}] = spec.DefaultTrust
				}
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.formerReplicas = former
	s.invalidateSnapshot()
}

// deletedFunctions returns the value of Snapshot.Deleted. The caller holds mu.
func (s *Set) deletedFunctions() map[string]*Function {
	functions := make(map[string]*Function, len(s.deleted))
	for key, f := range s.deleted {
		if f.Annotations == nil {
			f = s.withFormerReplicas(f)
		}
		if len(f.Replicas) > 0 {
			functions[key] = f
		}
	}
	return functions
}

// withFormerReplicas reduces a workload to the replicas that are known to have been a function's, with their trust.
func (s *Set) withFormerReplicas(unknown *Function) *Function {
	f := &Function{Workload: unknown.Workload, Spec: new(function.Default())}
	f.Replicas = nil
	for i := range unknown.Replicas {
		r := &unknown.Replicas[i]
		if r.Identity == nil || len(r.Identity.Addresses) == 0 {
			continue
		}
		trust, isKnown := s.formerReplicas[replicaAddress{f.Namespace, r.Name, r.Identity.Addresses[0].IP}]
		if !isKnown {
			continue
		}
		f.Replicas = append(f.Replicas, *r)
		if trust != function.Trusted {
			f.Spec.DefaultTrust = trust
		}
	}
	return f
}
