// Package publisher writes the function table, which tells edges where each function's replicas are. It
// builds each record, with its version, from the orchestrator's state and the leader's decisions (ADR 4).
package publisher

import (
	"cmp"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// BuildRecord builds a function's record, without a version. reason explains requestedReplicas to users, and
// unavailableReasons explain why no replica accepts calls. isDraining reports whether a replica must receive
// no new calls.
func BuildRecord(
	f *workload.Function, requestedReplicas int, reason string, unavailableReasons []string, isDraining func(
		name, instance string,
	) bool,
) *wire.FunctionRecord {
	hasStreamList := len(f.ConfigErrors) == 0 && !f.Spec.StreamsUnknown
	record := &wire.FunctionRecord{
		Name:                  f.Name,
		Specification:         function.Encode(f.Spec.ForEdges()),
		DesiredReplicas:       int32(min(requestedReplicas, 1<<20)),
		Problems:              f.ConfigErrors,
		Kind:                  f.Kind,
		Namespace:             f.Namespace,
		Reason:                reason,
		Obstacles:             unavailableReasons,
		TrustsOtherNamespaces: f.TrustsOtherNamespaces,
		NoScaleDownReason:     f.NoScaleDownReason,
		Warnings:              f.Warnings,
		Ports:                 BuildGrants(f.Ports),
		ListsStreams:          hasStreamList && !f.Spec.HasBroadcasts(),
		ListsBroadcasts:       hasStreamList && f.Spec.HasBroadcasts(),
		Project:               f.Project,
		Alias:                 f.Alias,
		IgnoredHosts:          f.IgnoredHosts,
		InPreview:             f.IsInPreview(),
		UnreachableReason:     f.WhyUnreachable(),
		MissingPath:           f.MissingPath,
		NamespacePods:         BuildIdentity(f.NamespacePods),
		AssignsPorts:          true,
		Replicas:              make([]*wire.Replica, 0, len(f.Replicas)),
	}
	for _, name := range f.AmbiguousNames {
		record.AmbiguousNames = append(record.AmbiguousNames, &wire.AmbiguousName{
			Name:     name.Name,
			Network:  name.Network,
			Projects: name.Projects,
			Client:   name.Client,
		})
	}
	for i := range f.Replicas {
		replica := BuildReplica(f.Spec, &f.Replicas[i])
		if IsRoutable(&f.Replicas[i]) && isDraining(replica.GetName(), replica.GetInstance()) {
			replica.State = wire.ReplicaState_REPLICA_STATE_DRAINING
		}
		record.Replicas = append(record.Replicas, replica)
	}
	return record
}

// BuildGrants converts a function's ports to their form in the function table.
func BuildGrants(ports []workload.Port) (grants []*wire.PortGrant) {
	for _, port := range ports {
		grant := &wire.PortGrant{
			Port:           uint32(port.Port),
			ReplicaPort:    uint32(port.ReplicaPort),
			Tcp:            port.TCP,
			Service:        port.Service,
			WakeOnData:     port.Options.WakeOnData,
			ProxyProtocol:  port.Options.ProxyProtocol,
			AllowNamespace: port.Options.AllowNamespace,
		}
		for _, network := range port.Options.AllowFrom {
			grant.AllowFrom = append(grant.AllowFrom, network.String())
		}
		grants = append(grants, grant)
	}
	return grants
}

// IsRoutable reports whether an edge may have sent calls to a replica: it has an address and has not
// terminated.
func IsRoutable(r *orchestrator.Replica) bool {
	return r.Phase == orchestrator.Starting || r.Phase == orchestrator.NotReady || r.Phase == orchestrator.Ready
}

// BuildReplica converts a replica to its form in the function table.
func BuildReplica(spec *function.Specification, r *orchestrator.Replica) *wire.Replica {
	replica := &wire.Replica{
		Name:          r.Name,
		Host:          r.Host,
		Ports:         orderPorts(spec, r.Ports),
		Detail:        r.Detail,
		Instance:      r.Instance,
		WasReady:      r.WasReady,
		SharedAddress: r.HasSharedAddress,
		Identity:      BuildIdentity(r.Identity),
	}
	if r.Detail != "" { // a detail always has a cause, so that no reader has to interpret its text
		replica.Cause = string(cmp.Or(r.Cause, function.CauseOther))
		replica.CrashCount = uint32(r.CrashCount)
	}
	if spec.RequiresTLS {
		replica.Ports = nil // no edge of any release calls or probes a replica without a port
	}
	if w := r.Worker; w != nil {
		replica.Worker = &wire.WorkerPlace{Edge: w.EdgeAddress, Session: w.Session}
	}
	if r.AwaitsDisconnect {
		replica.Closure = wire.Closure_CLOSURE_ALL
		replica.StopNotice = drain.AgentNotice(r.IsLeaving)
	}
	replica.Probe, replica.Startup = selectProbes(spec, r)
	switch r.Phase {
	case orchestrator.Ready:
		replica.State = wire.ReplicaState_REPLICA_STATE_READY
	case orchestrator.Starting, orchestrator.NotReady:
		replica.State = wire.ReplicaState_REPLICA_STATE_STARTING
	case orchestrator.Pending:
		replica.State = wire.ReplicaState_REPLICA_STATE_PENDING
	case orchestrator.TerminatingOrFailed:
		replica.State = wire.ReplicaState_REPLICA_STATE_GONE
	default:
		replica.State = wire.ReplicaState_REPLICA_STATE_GONE
	}
	return replica
}

// orderPorts puts the port that receives calls first: SlimFaas/Port if it is set, otherwise the
// orchestrator's choice.
func orderPorts(spec *function.Specification, ports []uint32) []uint32 {
	if spec.Port <= 0 {
		return ports
	}
	callPort := uint32(spec.Port)
	ordered := []uint32{callPort}
	for _, port := range ports {
		if port != callPort {
			ordered = append(ordered, port)
		}
	}
	return ordered
}

// selectProbes returns the readiness probe that edges may send to a starting replica, and the startup probe
// that must pass before it. The function's own health check takes precedence over the orchestrator's probes.
func selectProbes(spec *function.Specification, r *orchestrator.Replica) (readiness, startup *wire.Probe) {
	switch {
	// Without ProbeEarly, edges send no probes and wait for the orchestrator to report the replica ready.
	case !spec.ProbeEarly:
		return probe.ToWire(nil), nil
	case spec.Health != nil:
		return probe.ToWire(spec.Health), nil
	case r.ReadinessProbe == nil || r.StartupProbe == nil:
		return probe.ToWire(r.ReadinessProbe), nil
	}
	return probe.ToWire(r.ReadinessProbe), probe.ToWire(r.StartupProbe)
}
