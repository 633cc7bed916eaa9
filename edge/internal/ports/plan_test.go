package ports

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestPlanServesOnlyNewestAllowedGrant(t *testing.T) {
	t.Parallel()
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		functions := replica.NewSet(loadreport.NewTracker())
		var grants []grant
		newest := map[int]grant{}
		for i := range uint64(8) {
			name := fmt.Sprint("f", random.Int())
			functions.Apply(&wire.FunctionRecord{
				Name:         name,
				AssignsPorts: true,
				Version:      &wire.Version{Epoch: 1 + i/4, Seq: i % 4},
				Ports:        []*wire.PortGrant{{Port: 1 + random.Uint32N(6), Service: []string{"", "s:80"}[random.IntN(2)]}},
			}, &function.Specification{})
			f, _ := functions.Get(name)
			g := grant{f, f.Ports()[0]}
			grants, newest[g.port.Number] = append(grants, g), g
		}
		random.Shuffle(len(grants), func(i, j int) { grants[i], grants[j] = grants[j], grants[i] })
		allowed, ownPort := function.PortRanges{{First: 2, Last: 4}}[:random.IntN(2)], 1+random.IntN(6)
		served, refused := planListeners(grants, allowed, []int{ownPort})
		want := maps.Clone(newest)
		maps.DeleteFunc(want, func(number int, g grant) bool {
			return number == ownPort || !g.port.ForService && !allowed.Contains(number)
		})
		if !maps.Equal(served, want) || len(served)+len(refused) != len(newest) {
			t.Fatalf("seed %d: served %v and refused %v, want to serve %v", seed, served, refused, want)
		}
	}
}

func TestOwnAddresses(t *testing.T) {
	t.Parallel()
	own := newOwnAddresses(Addresses{
		OwnPorts: []int{5001},
		Programs: []string{"localhost:4222", "192.0.2.1:7000"},
	}, slices.Values([]int{5432}), nil)
	for _, c := range []struct {
		host string
		port int
		want bool
	}{
		{"127.0.0.1", 5001, true}, {"::1", 5432, true}, {"::ffff:127.0.0.9", 4222, true}, {"some-name", 5001, true},
		{"192.0.2.1", 7000, true}, {own.localAddrs[len(own.localAddrs)-1].String(), 5001, true},
		{"127.0.0.1", 7000, false}, {"198.51.100.77", 5432, false}, {"some-name", 80, false},
	} {
		if got := own.contains(c.host, c.port); got != c.want {
			t.Errorf("%s port %d: got %v, want %v", c.host, c.port, got, c.want)
		}
	}
}
