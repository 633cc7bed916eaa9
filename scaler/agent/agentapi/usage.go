package agentapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits of one measurement. If there are more than maxReadingsPerRound consumers, they are read in rotation,
// and the others contribute their previous reading.
const (
	maxReadingsPerRound = 32
	measureTimeout      = 3 * time.Second
)

// Consumer is a consumer of memory and CPU whose usage is measured: the process or container of a started
// replica, or of a SlimFaas component.
type Consumer struct {
	ID          string // changes when the consumer restarts
	Function    string // empty for a SlimFaas component
	KeepsMemory bool   // the replica's container is paused instead of stopped when it sleeps, which frees no memory
	// Read returns the current usage. It is called concurrently with the Read of other consumers.
	Read func(ctx context.Context) (Reading, error)
}

// Reading is a Consumer's resource usage at one moment.
type Reading struct {
	At        time.Time
	Memory    int64         // in bytes
	Processor time.Duration // CPU time used since the consumer started
}

// usageMeter computes memory and CPU usage from successive readings. It measures only on request.
type usageMeter struct {
	mu sync.Mutex // held during a measurement
	// currentRound is the number of measurements so far; a round is one call of measure.
	currentRound int
	statesByID   map[string]*consumerState
}

// consumerState holds the latest measurements of one consumer.
type consumerState struct {
	lastReadRound int     // the round in which it was last read
	lastReading   Reading // zero before the first reading
	cores         float64 // CPU cores used between the last two readings; negative if unknown
}

func (s *Server) handleUsage(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), measureTimeout)
	defer cancel()
	writeJSON(w, http.StatusOK, s.usageMeter.measure(ctx, s.opts.Consumers(ctx)))
}

// measure reads the least recently read consumers, discards the state of those that no longer exist, and
// returns the usage.
func (m *usageMeter) measure(ctx context.Context, consumers []Consumer) wire.LocalUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.currentRound++
	states := make(map[string]*consumerState, len(consumers))
	for _, c := range consumers {
		states[c.ID] = m.statesByID[c.ID]
		if states[c.ID] == nil {
			states[c.ID] = &consumerState{cores: -1}
		}
	}
	m.statesByID = states
	slices.SortStableFunc(consumers, func(a, b Consumer) int {
		return states[a.ID].lastReadRound - states[b.ID].lastReadRound
	})
	var wg sync.WaitGroup
	for _, c := range consumers[:min(len(consumers), maxReadingsPerRound)] {
		state := states[c.ID]
		state.lastReadRound = m.currentRound
		wg.Go(func() {
			// Failures are expected: the consumer may just have exited, and some systems report no usage.
			if reading, err := c.Read(ctx); err == nil && reading.Memory > 0 {
				state.record(reading)
			}
		})
	}
	wg.Wait()
	return m.aggregate(consumers)
}

// record stores a reading, and derives the CPU usage from the previous one.
func (s *consumerState) record(reading Reading) {
	// A consumer's CPU time is a sum over its processes, so it can decrease when one of them exits. Such an
	// interval is skipped.
	if !s.lastReading.At.IsZero() && reading.At.After(s.lastReading.At) && reading.Processor >= s.lastReading.Processor {
		s.cores = float64(reading.Processor-s.lastReading.Processor) / float64(reading.At.Sub(s.lastReading.At))
	}
	s.lastReading = reading
}

// usageTotal sums the usage of several consumers, and counts for how many of them the memory and the CPU
// usage are known.
type usageTotal struct {
	wire.LocalResources
	consumerCount, countWithMemory, countWithCores int
}

func (t *usageTotal) add(state *consumerState) {
	t.consumerCount++
	if state.lastReading.Memory > 0 {
		t.Memory += state.lastReading.Memory
		t.countWithMemory++
	}
	if state.cores >= 0 {
		t.Cores += state.cores
		t.countWithCores++
	}
}

// aggregate returns the mean usage per replica of each function, and the total of the SlimFaas components.
// The total is reported only if it covers every component. Cores is -1 where the CPU usage is unknown.
func (m *usageMeter) aggregate(consumers []Consumer) wire.LocalUsage {
	totals := map[string]usageTotal{}
	for _, c := range consumers {
		t := totals[c.Function]
		t.add(m.statesByID[c.ID])
		t.KeepsMemory = c.KeepsMemory
		totals[c.Function] = t
	}
	usage := wire.LocalUsage{Replicas: map[string]wire.LocalResources{}}
	for function, t := range totals {
		// The empty function name collects the SlimFaas components, whose usage is reported in usage.Own.
		switch {
		case function == "" && t.countWithCores == t.consumerCount:
			usage.Own = t.LocalResources
		case function == "" && t.countWithMemory == t.consumerCount:
			usage.Own = wire.LocalResources{Memory: t.Memory, Cores: -1}
		case function != "" && t.countWithMemory > 0:
			mean := wire.LocalResources{Memory: t.Memory / int64(t.countWithMemory), Cores: -1, KeepsMemory: t.KeepsMemory}
			if t.countWithCores > 0 {
				mean.Cores = t.Cores / float64(t.countWithCores)
			}
			usage.Replicas[function] = mean
		}
	}
	return usage
}
