package localapi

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

// Consumer is a process or container whose resource usage is measured: a ready replica, or a SlimFaas
// component.
type Consumer struct {
	ID          string // changes when the consumer restarts
	Function    string // empty for a SlimFaas component
	KeepsMemory bool   // the replica sleeps paused, so sleeping frees no memory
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
	mu        sync.Mutex // held during a measurement
	round     int
	consumers map[string]*consumerState // by the ID of the consumer
}

// consumerState holds the latest measurements of one consumer.
type consumerState struct {
	lastRound int     // the round in which it was last read
	last      Reading // zero before the first reading
	cores     float64 // CPU usage between the last two readings; negative if unknown
}

func (s *Server) handleUsage(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), measureTimeout)
	defer cancel()
	writeJSON(w, http.StatusOK, s.meter.measure(ctx, s.opts.Consumers(ctx)))
}

// measure reads the least recently read consumers, forgets those that no longer exist, and returns the usage.
func (m *usageMeter) measure(ctx context.Context, all []Consumer) wire.LocalUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round++
	states := make(map[string]*consumerState, len(all))
	for _, c := range all {
		states[c.ID] = m.consumers[c.ID]
		if states[c.ID] == nil {
			states[c.ID] = &consumerState{cores: -1}
		}
	}
	m.consumers = states
	slices.SortStableFunc(all, func(a, b Consumer) int { return states[a.ID].lastRound - states[b.ID].lastRound })
	var wg sync.WaitGroup
	for _, c := range all[:min(len(all), maxReadingsPerRound)] {
		a := states[c.ID]
		a.lastRound = m.round
		wg.Go(func() {
			// Failures are expected: the consumer may just have exited, and some systems report no usage.
			if now, err := c.Read(ctx); err == nil && now.Memory > 0 {
				a.record(now)
			}
		})
	}
	wg.Wait()
	return m.aggregate(all)
}

func (s *consumerState) record(now Reading) {
	// CPU time can decrease, when a process exits without being reaped by one of the consumer's processes.
	if !s.last.At.IsZero() && now.At.After(s.last.At) && now.Processor >= s.last.Processor {
		s.cores = float64(now.Processor-s.last.Processor) / float64(now.At.Sub(s.last.At))
	}
	s.last = now
}

// usageTotal sums the usage of several consumers, and counts how many of them have each value.
type usageTotal struct {
	wire.LocalUse
	count, withMemory, withCores int
}

func (t *usageTotal) add(a *consumerState) {
	t.count++
	if a.last.Memory > 0 {
		t.Memory += a.last.Memory
		t.withMemory++
	}
	if a.cores >= 0 {
		t.Cores += a.cores
		t.withCores++
	}
}

// aggregate returns the mean usage per replica of each function, and the total of the SlimFaas components.
// The total is reported only if it covers every component.
func (m *usageMeter) aggregate(all []Consumer) wire.LocalUsage {
	totals := map[string]usageTotal{}
	for _, c := range all {
		t := totals[c.Function]
		t.add(m.consumers[c.ID])
		t.KeepsMemory = c.KeepsMemory
		totals[c.Function] = t
	}
	usage := wire.LocalUsage{Replicas: map[string]wire.LocalUse{}}
	for function, t := range totals {
		switch {
		case function == "" && t.withCores == t.count:
			usage.Own = t.LocalUse
		case function == "" && t.withMemory == t.count:
			usage.Own = wire.LocalUse{Memory: t.Memory, Cores: -1}
		case function != "" && t.withMemory > 0:
			mean := wire.LocalUse{Memory: t.Memory / int64(t.withMemory), Cores: -1, KeepsMemory: t.KeepsMemory}
			if t.withCores > 0 {
				mean.Cores = t.Cores / float64(t.withCores)
			}
			usage.Replicas[function] = mean
		}
	}
	return usage
}
