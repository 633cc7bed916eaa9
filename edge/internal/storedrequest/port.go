package storedrequest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgePortHeaderName stores, among the stored headers, the function's port on which a call was accepted, as
// EDGE_PORT:REPLICA_PORT with 0 for the replica's first port. It is a reserved name, so a caller cannot set it.
const edgePortHeaderName = "Slimfaas-Edge-Port"

// WithEdgePort records in stored that it arrived on a function's port, unless port is nil. It returns stored.
func WithEdgePort(stored *wire.StoredRequest, port *replica.Port) *wire.StoredRequest {
	if port != nil {
		i, _ := slices.BinarySearchFunc(stored.GetHeaders(), edgePortHeaderName, func(h *wire.Header, name string) int {
			return strings.Compare(h.GetName(), name)
		})
		field := &wire.Header{Name: edgePortHeaderName, Values: []string{fmt.Sprintf("%d:%d", port.Number, port.ReplicaPort)}}
		stored.Headers = slices.Insert(stored.Headers, i, field)
	}
	return stored
}

// UseStoredPort directs the lease to the replica port for which stored was accepted. It fails if that is not the
// replica's first port, and no HTTP port of the function leads to it any more.
func UseStoredPort(lease *replica.Lease, stored *wire.StoredRequest) error {
	_, text, found := strings.Cut(headerValue(stored, edgePortHeaderName), ":")
	if !found {
		return nil
	}
	replicaPort, _ := strconv.Atoi(text)
	for _, port := range lease.Function.Ports() {
		if !port.TCP && port.ReplicaPort == replicaPort {
			return lease.UsePort(port)
		}
	}
	if replicaPort == 0 || replicaPort == lease.Port {
		return nil
	}
	return fmt.Errorf("the call is for the replica's port %d, to which no HTTP port of the function leads any more; "+
		"restore that port in SlimFaas/Listen or the Service", replicaPort)
}
