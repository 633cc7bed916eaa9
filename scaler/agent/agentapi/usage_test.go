package agentapi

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

// steadyConsumer returns a measured process with constant memory and CPU usage, whose readings are one second
// apart. An empty function name makes it a SlimFaas component.
func steadyConsumer(id, function string, memory int64, cores float64) Consumer {
	reading := Reading{At: time.Unix(1, 0), Memory: memory, Processor: time.Hour}
	return Consumer{
		ID:       id,
		Function: function,
		Read: func(context.Context) (Reading, error) {
			reading.At, reading.Processor = reading.At.Add(time.Second),
				reading.Processor+time.Duration(cores*float64(time.Second))
			return reading, nil
		},
	}
}

// failingConsumer returns a process whose usage cannot be read.
func failingConsumer(id, function string) Consumer {
	return Consumer{
		ID:       id,
		Function: function,
		Read: func(context.Context) (Reading, error) {
			return Reading{}, errors.New("it has ended")
		},
	}
}

func TestUsageAveragesReplicasAndSumsComponents(t *testing.T) {
	t.Parallel()
	var m usageMeter
	consumers := []Consumer{
		steadyConsumer("a", "shop", 100, 1), steadyConsumer("b", "shop", 300, 0.5), failingConsumer("c", "shop"),
		failingConsumer("d", "blog"),
		steadyConsumer("edge", "", 10, 0.25), steadyConsumer("queue", "", 20, 0.25),
	}
	expect := func(stage string, shop, components wire.LocalResources) {
		t.Helper()
		want := wire.LocalUsage{Replicas: map[string]wire.LocalResources{"shop": shop}, Own: components}
		if got := m.measure(t.Context(), consumers); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: measure() = %+v, want %+v", stage, got, want)
		}
	}
	expect("first reading, CPU usage unknown",
		wire.LocalResources{Memory: 200, Cores: -1}, wire.LocalResources{Memory: 30, Cores: -1})
	expect("second reading", wire.LocalResources{Memory: 200, Cores: 0.75}, wire.LocalResources{Memory: 30, Cores: 0.5})
	consumers = append(consumers, steadyConsumer("e", "shop", 500, 2), failingConsumer("scaler", ""))
	expect("with a new replica and an unreadable component",
		wire.LocalResources{Memory: 300, Cores: 0.75}, wire.LocalResources{})
	if got := m.measure(t.Context(), nil); len(got.Replicas) > 0 || len(m.statesByID) > 0 {
		t.Errorf("without consumers: got usage %+v and %d remembered consumers", got, len(m.statesByID))
	}
}

func TestManyConsumersAreReadInRotation(t *testing.T) {
	t.Parallel()
	var m usageMeter
	var readings atomic.Int64
	for round := 1; round <= 3; round++ {
		var consumers []Consumer
		for i := range 3 * maxReadingsPerRound {
			name := strconv.Itoa(i)
			consumers = append(consumers, Consumer{
				ID:       name,
				Function: name,
				Read: func(context.Context) (Reading, error) {
					readings.Add(1)
					return Reading{At: time.Unix(1, 0), Memory: 1}, nil
				},
			})
		}
		measuredFunctions := len(m.measure(t.Context(), consumers).Replicas)
		if readCount := readings.Swap(0); readCount != maxReadingsPerRound || measuredFunctions != round*maxReadingsPerRound {
			t.Errorf("round %d: %d readings, and %d functions are known", round, readCount, measuredFunctions)
		}
	}
}
