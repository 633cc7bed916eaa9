package operatorapi

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// addClients adds to the scaler's explanation who has woken a function, and who keeps it awake. Only the edges know
// that. The result has clients' addresses and paths, so it is only for operators.
func (o Routes) addClients(ctx context.Context, f *replica.Function, e *statusview.Explanation) {
	var wakers, holders, wakingCalls, lastCalls []*wire.Client
	for _, reply := range o.Edge.CollectClients(ctx, f.Name()) {
		wakers = append(wakers, reply.GetStatus().GetWakers()...)
		holders = append(holders, reply.GetHolders()...)
		wakingCalls = append(wakingCalls, reply.GetWakingCall())
		lastCalls = append(lastCalls, reply.GetLastCall())
	}
	if loop := (health.WakeLoop{Function: f.Name(), Count: f.Record().GetWakeLoop()}); loop.Count > 0 {
		issue := loop.Describe(wakers)
		e.Warnings = append(e.Warnings, issue.Text+" "+issue.Reason+" "+issue.Remedy)
	}
	e.Holders = mergeHolders(holders)
	e.LastCall = closestCall(lastCalls, 0)
	switch {
	case e.LastWake == nil: // the leading scaler is newer than the wake
		e.LastWake = closestCall(wakingCalls, 0)
	case e.LastWake.Kind == function.ActivityRequest:
		e.LastWake = cmp.Or(closestCall(wakingCalls, e.LastWake.AgoMs), e.LastWake)
	}
}

// closestCall returns the call whose age is closest to agoMs, or nil if all calls are nil.
func closestCall(calls []*wire.Client, agoMs int64) (closest *statusview.Activity) {
	distance := func(ageMs int64) int64 { return max(ageMs-agoMs, agoMs-ageMs) }
	for _, call := range calls {
		ageMs := int64(call.GetAgeMs())
		if call == nil || (closest != nil && distance(closest.AgoMs) <= distance(ageMs)) {
			continue
		}
		closest = &statusview.Activity{
			Kind:      function.ActivityKind(call.GetKind()),
			AgoMs:     ageMs,
			Text:      describeCall(call),
			Address:   call.GetAddress(),
			Method:    call.GetMethod(),
			Path:      call.GetPath(),
			UserAgent: call.GetUserAgent(),
		}
	}
	return closest
}

// callNames has the text for each kind of call but a request.
var callNames = map[function.ActivityKind]string{
	function.ActivityWakeRequest: "a wake request",
	function.ActivityOperator:    "an operator's wake request",
	function.ActivityConnection:  "a TCP connection",
	function.ActivityEvent:       "an event",
	function.ActivityAsyncCall:   "a queued call",
}

// describeCall returns a text such as `GET /health from 10.0.0.7, user agent "Uptime-Kuma/2.0"`.
func describeCall(call *wire.Client) string {
	text := cmp.Or(callNames[function.ActivityKind(call.GetKind())], call.GetMethod()+" "+cmp.Or(call.GetPath(), "/"))
	if call.GetAddress() != "" {
		text += " from " + call.GetAddress()
	}
	if call.GetUserAgent() != "" {
		text += `, user agent "` + call.GetUserAgent() + `"`
	}
	return text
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
