package replica_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEventIndexAgreesWithTheFunctions(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	set := replica.NewSet(loadreport.NewTracker())
	events := []string{"a", "b", "c"}
	for step := range uint64(3000) {
		record := &wire.FunctionRecord{
			Name:      fmt.Sprint("fn-", random.IntN(5)),
			Namespace: fmt.Sprint("team-", random.IntN(8)/7),
			Version:   &wire.Version{Epoch: 1, Seq: step + 1},
			Deleted:   random.IntN(4) == 0,
		}
		spec := &function.Specification{}
		for range random.IntN(4) {
			spec.SubscribeEvents = append(spec.SubscribeEvents, function.Subscription{Name: events[random.IntN(3)]})
		}
		set.Apply(record, spec)

		for _, event := range events {
			want := slices.DeleteFunc(set.All(), func(f *replica.Function) bool {
				_, subscribes := f.Spec().Subscription(event)
				return !subscribes
			})
			if got := set.Subscribers(event); !slices.Equal(got, want) {
				t.Fatalf("step %d: %s has the subscribers %v, want %v", step, event, got, want)
			}
		}
		namespaces := map[string]bool{}
		for _, f := range set.All() {
			namespaces[f.Record().GetNamespace()] = true
		}
		if got := set.HasMultipleNamespaces(); got != (len(namespaces) > 1) {
			t.Fatalf("step %d: HasMultipleNamespaces() with %v = %t, want %t", step, namespaces, got, !got)
		}
	}
}
