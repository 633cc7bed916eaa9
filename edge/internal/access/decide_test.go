package access_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/route"
)

func TestUnknownActionsAreDeniedToEveryone(t *testing.T) {
	t.Parallel()
	operator := access.NewPrincipal(
		access.Caller{}, access.Keys{IsOperator: true}, access.Settings{OperatorRoutesOnPublic: true}, nil)
	for _, action := range []access.Action{0, 255} {
		if operator.May(action) {
			t.Errorf("May(%d) = true, want false for an unknown action", action)
		}
	}
}

func TestEveryRouteNamesAnAction(t *testing.T) {
	t.Parallel()
	for family := range route.Home + 1 {
		for _, method := range family.Methods() {
			if r := (route.Route{Family: family}); r.Action(method) == 0 {
				t.Errorf("%s %s has no action, want one for every route", method, family.PathTemplate())
			}
		}
	}
}

func TestDecidingACallDoesNotAllocate(t *testing.T) {
	e := startEdge(t, "")
	shop, _ := e.Functions.Get("shop")
	allocations := testing.AllocsPerRun(100, func() {
		p := access.NewPrincipal(access.Caller{}, access.Keys{}, access.Settings{}, e.Functions)
		if got := access.Decide(&p, access.Call, access.Resource{Function: shop, Path: "/x"}); got != access.Allow {
			t.Errorf("Decide() for a public call = %v, want %v", got, access.Allow)
		}
	})
	if allocations != 0 {
		t.Errorf("allocations of NewPrincipal() and Decide() = %v, want 0", allocations)
	}
}

func TestListOfJobsRevealsNoRunsWithoutKey(t *testing.T) {
	t.Parallel()
	for _, keys := range []access.Keys{{}, {Holder: "ci"}, {IsOperator: true}} {
		p := access.NewPrincipal(access.Caller{}, keys, access.Settings{HasKeys: true}, nil)
		if got, want := p.May(access.SeeRunResults), keys != (access.Keys{}); got != want {
			t.Errorf("May(SeeRunResults) with %+v = %t, want %t", keys, got, want)
		}
	}
}
