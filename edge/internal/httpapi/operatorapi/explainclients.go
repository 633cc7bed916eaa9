package operatorapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// connectionHolder is a client that has WebSockets, event streams or TCP connections open to a function.
type connectionHolder struct {
	Address     string `json:"Address"`
	Connections uint32 `json:"Connections"`
	OpenForMs   uint64 `json:"OpenForMs"` // of the oldest
}

// addClients adds to the scaler's explanation who holds connections to a function, and who keeps waking it. Only the
// edges know that. The result has clients' addresses, so it is only for operators.
func (o Routes) addClients(ctx context.Context, name string, explanation []byte) []byte {
	f, ok := o.api.Functions.Get(name)
	if !ok || o.CollectClients == nil {
		return explanation
	}
	loop := health.WakeLoop{Function: name, Count: f.Record().GetWakeLoop()}
	if loop.Count == 0 && len(f.Replicas()) == 0 {
		return explanation
	}
	wakers, holders := o.CollectClients(ctx, name)
	if loop.Count > 0 {
		issue := loop.Describe(wakers)
		explanation = appendWarnings(explanation, issue.Text+" "+issue.Reason+" "+issue.Remedy)
	}
	if len(holders) == 0 {
		return explanation
	}
	return editExplanation(explanation, func(fields map[string]json.RawMessage) {
		fields["Holders"], _ = json.Marshal(mergeHolders(holders)) // strings and numbers always encode
	})
}

// mergeHolders adds up the connections of each address over all edges, and returns the oldest holders first.
func mergeHolders(clients []*wire.Client) (holders []connectionHolder) {
	byAddress := map[string]connectionHolder{}
	for _, client := range clients {
		sum := byAddress[client.GetAddress()]
		byAddress[client.GetAddress()] = connectionHolder{
			Address: client.GetAddress(), Connections: sum.Connections + client.GetConnections(),
			OpenForMs: max(sum.OpenForMs, client.GetAgeMs()),
		}
	}
	holders = slices.SortedFunc(maps.Values(byAddress), func(a, b connectionHolder) int {
		return cmp.Or(cmp.Compare(b.OpenForMs, a.OpenForMs), cmp.Compare(a.Address, b.Address))
	})
	return holders[:min(len(holders), replica.MaxClients)]
}
