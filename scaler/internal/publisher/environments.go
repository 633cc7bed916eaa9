package publisher

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// SetEnvironments updates the records of the environments and of the rules for names, and returns those that changed.
// before is the previous argument of this term, or nil.
func (p *Publisher) SetEnvironments(
	now time.Time, before, after map[string]*orchestrator.Environment,
) (records []*wire.FunctionRecord) {
	if len(p.WatchedNamespaces) == 0 {
		return nil
	}
	set := func(record *wire.FunctionRecord) {
		if record, changed := p.Set(record); changed {
			records = append(records, record)
		}
	}
	rules := &wire.NamespaceRules{DefaultNamespace: p.DefaultNamespace, AreJoined: p.NamespacesTrustEachOther}
	if len(p.WatchedNamespaces) == 1 && p.WatchedNamespaces[0] != "*" {
		// Streams and workers may still have the names of several namespaces.
		rules = &wire.NamespaceRules{DefaultNamespace: p.WatchedNamespaces[0], AreJoined: true}
	}
	if rules.GetAreJoined() {
		before, after = nil, nil
	}
	for namespace, e := range after {
		if e.IsPreview {
			rules.Previews = append(rules.Previews, namespace)
		} else if !e.IsEnding {
			rules.Environments = append(rules.Environments, namespace)
		}
		if namespace == p.OwnNamespace {
			rules.OwnIsEnvironment = !e.IsEnding
		}
	}
	slices.Sort(rules.GetPreviews())
	slices.Sort(rules.GetEnvironments())
	set(&wire.FunctionRecord{Name: environment.RulesRecord, Specification: untrustedSpec, NamespaceRules: rules})
	for namespace, e := range after {
		if e != before[namespace] {
			set(buildEnvironmentRecord(e))
		}
	}
	for namespace := range before {
		if after[namespace] != nil {
			continue
		}
		if record := p.Delete(now, environment.RecordPrefix+namespace); record != nil {
			records = append(records, record)
		}
	}
	return records
}

// SetUnassignedAddresses updates the record with the results of orchestrator.EnvironmentLister.UnassignedAddresses and
// the packed ones of UnassignedPods, and returns it if it has changed.
func (p *Publisher) SetUnassignedAddresses(known, released []string, pods [][]byte) []*wire.FunctionRecord {
	if !p.NamespaceRules().AreApart {
		return nil
	}
	record, changed := p.Set(&wire.FunctionRecord{
		Name:          environment.AddressesRecord,
		Specification: untrustedSpec,
		UnassignedAddresses: &wire.UnassignedAddresses{
			Known:         PackAddresses(known),
			Released:      PackAddresses(released),
			Pods:          pods,
			CoversAllPods: len(known) > 0 && slices.Contains(p.WatchedNamespaces, "*"),
		},
	})
	if !changed {
		return nil
	}
	return []*wire.FunctionRecord{record}
}

// PackAddresses returns IP addresses in the form of wire.UnassignedAddresses.
func PackAddresses(ips []string) (packed [][]byte) {
	for _, ip := range ips {
		if addr, err := netip.ParseAddr(ip); err == nil {
			packed = append(packed, addr.Unmap().AsSlice())
		}
	}
	slices.SortFunc(packed, bytes.Compare)
	return slices.CompactFunc(packed, bytes.Equal)
}

// NamespaceRules returns the rules that the function table has at the moment.
func (p *Publisher) NamespaceRules() environment.Rules {
	p.mu.Lock()
	defer p.mu.Unlock()
	return environment.RulesOf(p.records[environment.RulesRecord])
}

// untrustedSpec is the specification of records that make nobody an internal caller.
var untrustedSpec = func() []byte {
	spec := function.Default()
	spec.DefaultTrust = function.Untrusted
	return function.Encode(spec)
}()

// buildEnvironmentRecord lists addresses only in NamespacePods, so that they own no permission and take none away.
func buildEnvironmentRecord(e *orchestrator.Environment) *wire.FunctionRecord {
	record := &wire.FunctionRecord{
		Name:          environment.RecordPrefix + e.Namespace,
		Namespace:     e.Namespace,
		Specification: untrustedSpec,
		NamespacePods: BuildIdentity(&e.Pods),
	}
	for _, name := range slices.Sorted(maps.Keys(e.AwaitedPods)) {
		record.Replicas = append(record.Replicas, &wire.Replica{
			Name:     name,
			State:    wire.ReplicaState_REPLICA_STATE_PENDING,
			Identity: BuildIdentity(e.AwaitedPods[name]),
		})
	}
	return record
}
