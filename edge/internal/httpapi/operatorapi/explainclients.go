package operatorapi

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addClients adds to the scaler's explanation who holds connections to a function, and who keeps waking it. Only the
// edges know that. The result has clients' addresses, so it is only for operators.
func (o Routes) addClients(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	name := f.Name()
	loop := health.WakeLoop{Function: name, Count: f.Record().GetWakeLoop()}
	if loop.Count == 0 && len(f.Replicas()) == 0 {
		return
	}
	wakers, holders := o.Edge.CollectClients(ctx, name)
	if loop.Count > 0 {
		issue := loop.Describe(wakers)
		e.Warnings = append(e.Warnings, issue.Text+" "+issue.Reason+" "+issue.Remedy)
	}
	e.Holders = mergeHolders(holders)
}

// mergeHolders adds up the connections of each address over all edges, and returns the oldest holders first.
func mergeHolders(clients []*wire.Client) (holders []statusview.ConnectionHolder) {
	byAddress := map[string]statusview.ConnectionHolder{}
	for _, client := range clients {
		sum := byAddress[client.GetAddress()]
		byAddress[client.GetAddress()] = statusview.ConnectionHolder{
			Address:     client.GetAddress(),
			Connections: sum.Connections + client.GetConnections(),
			OpenForMs:   max(sum.OpenForMs, client.GetAgeMs()),
		}
	}
	holders = slices.SortedFunc(maps.Values(byAddress), func(a, b statusview.ConnectionHolder) int {
		return cmp.Or(cmp.Compare(b.OpenForMs, a.OpenForMs), cmp.Compare(a.Address, b.Address))
	})
	return holders[:min(len(holders), replica.MaxClients)]
}
