package apitest

import (
	"net/netip"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The addresses of the callers that KeepNamespacesApart adds. A pod is an ordinary one.
const (
	ProductionPod     = "10.1.0.1:4000"
	ProductionReplica = "10.1.0.2:4000"
	PreviewPod        = "10.2.0.1:4000"
	PreviewReplica    = "10.2.0.2:4000"
	UnassignedPod     = "10.9.0.1:4000" // in no environment
)

func hostOf(peer string) string {
	host, _, _ := strings.Cut(peer, ":")
	return host
}

// KeepNamespacesApart makes the fixture an installation in the namespace "own", with the environments "prod" and
// "pr-1". Each has an ordinary pod, and a replica of the function "web".
func (f *Fixture) KeepNamespacesApart(rules *wire.NamespaceRules) {
	f.AddFunction(environment.RulesRecord, function.Default(),
		&wire.FunctionRecord{OwnNamespace: "own", NamespaceRules: rules})
	for namespace, peers := range map[string][]string{
		"prod": {ProductionReplica, ProductionPod},
		"pr-1": {PreviewReplica, PreviewPod},
	} {
		f.SetEnvironment(namespace, false, peers...)
		f.AddFunction("web."+namespace, function.Default(), &wire.FunctionRecord{
			Namespace:    namespace,
			OwnNamespace: "own",
			Workload:     "web." + namespace,
			Replicas:     []*wire.Replica{{Name: "web", Host: hostOf(peers[0]), State: wire.ReplicaState_REPLICA_STATE_READY}},
		})
	}
}

// SetEnvironment lists the pods of an environment, and optionally one that awaits its address.
func (f *Fixture) SetEnvironment(namespace string, awaitsPod bool, peers ...string) {
	record := &wire.FunctionRecord{Namespace: namespace, OwnNamespace: "own", NamespacePods: &wire.Identity{}}
	for _, peer := range peers {
		record.NamespacePods.Addresses = append(record.NamespacePods.Addresses, &wire.OwnAddress{Ip: hostOf(peer)})
	}
	if awaitsPod {
		identity := &wire.Identity{Pending: true, PendingSinceUnixMs: time.Now().UnixMilli()}
		record.Replicas = []*wire.Replica{{Name: "seed", Identity: identity}}
	}
	f.AddFunction(environment.RecordPrefix+namespace, function.Specification{DefaultTrust: function.Untrusted}, record)
}

// SetUnassignedAddresses lists the peers that are known to be no new pod, and those whose pods have ended. Both lists
// must be sorted by address. All namespaces count as watched if any peer is known.
func (f *Fixture) SetUnassignedAddresses(known, released []string) {
	pack := func(peers []string) (packed [][]byte) {
		for _, peer := range peers {
			packed = append(packed, netip.MustParseAddrPort(peer).Addr().AsSlice())
		}
		return packed
	}
	addresses := &wire.UnassignedAddresses{Known: pack(known), Released: pack(released), CoversAllPods: len(known) > 0}
	f.AddFunction(environment.AddressesRecord, function.Default(), &wire.FunctionRecord{UnassignedAddresses: addresses})
}

// AddWorkload adds the workload NAME.NAMESPACE without replicas.
func (f *Fixture) AddWorkload(name string, spec function.Specification) {
	_, namespace := environment.Called.Split(name)
	f.AddFunction(name, spec, &wire.FunctionRecord{Namespace: namespace, OwnNamespace: "own", Workload: name})
}

// AddWorkers adds a function of workers.
func (f *Fixture) AddWorkers(name, namespace string, spec function.Specification) {
	f.AddFunction(name, spec, &wire.FunctionRecord{Namespace: namespace, OwnNamespace: "own", Kind: wire.KindWorker})
}
