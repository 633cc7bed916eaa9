package operatorapi

import (
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestExplainFindsTheStreamOfTheFunctionsNamespace(t *testing.T) {
	t.Parallel()
	all := []streams.Stream{
		{Name: "orders", MaxLength: 99, Functions: []streams.Subscription{{Function: "billing.prod"}}},
		{Name: "orders@pr-1", MaxLength: 10, Functions: []streams.Subscription{{Function: "billing.pr-1"}}},
		{Name: "orders@pr-2", Refused: []streams.Refusal{{Function: "billing.pr-2", Reason: "it is private"}}},
	}
	wanted := []function.StreamSubscription{{Name: "orders", MaxLength: 10}}
	for name, want := range map[string][]string{
		"billing.pr-1": nil,
		"billing.pr-2": {"not subscribed to stream orders: it is private"},
	} {
		if got := describeStreamConflicts(name, wanted, all); !slices.Equal(got, want) {
			t.Errorf("warnings of %s = %q, want %q", name, got, want)
		}
	}
}
