package localapi

import (
	"context"
	"errors"
	"reflect"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// steadyConsumer returns a consumer with constant usage, whose readings are one second apart.
func steadyConsumer(id, function string, memory int64, cores float64) Consumer {
	now := Reading{At: time.Unix(1, 0), Memory: memory, Processor: time.Hour}
	return Consumer{ID: id, Function: function, Read: func(context.Context) (Reading, error) {
		now.At, now.Processor = now.At.Add(time.Second), now.Processor+time.Duration(cores*float64(time.Second))
		return now, nil
	}}
}

func failingConsumer(id, function string) Consumer {
	return Consumer{ID: id, Function: function, Read: func(context.Context) (Reading, error) {
		return Reading{}, errors.New("it has ended")
	}}
}

func TestUsageAveragesReplicasAndSumsComponents(t *testing.T) {
	t.Parallel()
	var m usageMeter
	all := []Consumer{
		steadyConsumer("a", "shop", 100, 1), steadyConsumer("b", "shop", 300, 0.5), failingConsumer("c", "shop"),
		failingConsumer("d", "blog"),
		steadyConsumer("edge", "", 10, 0.25), steadyConsumer("queue", "", 20, 0.25),
	}
	expect := func(when string, shop, own wire.LocalUse) {
		t.Helper()
		want := wire.LocalUsage{Replicas: map[string]wire.LocalUse{"shop": shop}, Own: own}
		if got := m.measure(t.Context(), all); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, expected %+v", when, got, want)
		}
	}
	expect("at first", wire.LocalUse{Memory: 200, Cores: -1}, wire.LocalUse{Memory: 30, Cores: -1})
	expect("then", wire.LocalUse{Memory: 200, Cores: 0.75}, wire.LocalUse{Memory: 30, Cores: 0.5})
	all = append(all, steadyConsumer("e", "shop", 500, 2), failingConsumer("scaler", ""))
	expect("with a new replica and an unreadable component", wire.LocalUse{Memory: 300, Cores: 0.75}, wire.LocalUse{})
	if got := m.measure(t.Context(), nil); len(got.Replicas) > 0 || len(m.consumers) > 0 {
		t.Errorf("without consumers: got usage %+v and %d remembered consumers", got, len(m.consumers))
	}
}

func TestManyConsumersAreReadInRotation(t *testing.T) {
	t.Parallel()
	var m usageMeter
	var readings atomic.Int64
	for round := 1; round <= 3; round++ {
		var all []Consumer
		for i := range 3 * maxReadingsPerRound {
			name := strconv.Itoa(i)
			all = append(all, Consumer{ID: name, Function: name, Read: func(context.Context) (Reading, error) {
				readings.Add(1)
				return Reading{At: time.Unix(1, 0), Memory: 1}, nil
			}})
		}
		known := len(m.measure(t.Context(), all).Replicas)
		if read := readings.Swap(0); read != maxReadingsPerRound || known != round*maxReadingsPerRound {
			t.Errorf("round %d: %d readings, and %d functions are known", round, read, known)
		}
	}
}
