package localapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Bounds of one measurement. Where more runs than mostReadings, the consumers take turns, and the others count with
// their last reading.
const (
	mostReadings  = 32
	measureWithin = 3 * time.Second
)

// Consumer is a ready replica, or a program of SlimFaas.
type Consumer struct {
	ID          string // differs between two lives
	Function    string // empty: a program of SlimFaas
	KeepsMemory bool   // as in wire.LocalUse
	// Read is called beside the Read of other consumers.
	Read func(ctx context.Context) (Reading, error)
}

// Reading is what a Consumer uses at one moment.
type Reading struct {
	At        time.Time
	Memory    int64         // in bytes
	Processor time.Duration // since the consumer began
}

// meter turns readings into uses. It does nothing unless somebody asks.
type meter struct {
	mu       sync.Mutex // held during a measurement
	round    int
	accounts map[string]*account // by the ID of the consumer
}

// account is what is known of one consumer.
type account struct {
	round int     // in which it had its last turn
	last  Reading // zero: there is none
	cores float64 // between the last two readings; below 0: not known
}

func (s *Server) usage(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), measureWithin)
	defer cancel()
	answer(w, http.StatusOK, s.meter.measure(ctx, s.o.Consumers(ctx)))
}

// measure reads the consumers that have waited longest, and forgets those that are gone.
func (m *meter) measure(ctx context.Context, all []Consumer) wire.LocalUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round++
	accounts := make(map[string]*account, len(all))
	for _, c := range all {
		accounts[c.ID] = m.accounts[c.ID]
		if accounts[c.ID] == nil {
			accounts[c.ID] = &account{cores: -1}
		}
	}
	m.accounts = accounts
	slices.SortStableFunc(all, func(a, b Consumer) int { return accounts[a.ID].round - accounts[b.ID].round })
	var reading sync.WaitGroup
	for _, c := range all[:min(len(all), mostReadings)] {
		a := accounts[c.ID]
		a.round = m.round
		reading.Go(func() {
			// A consumer may have ended this moment, and some systems tell nothing: neither is a fault.
			if now, err := c.Read(ctx); err == nil && now.Memory > 0 {
				a.take(now)
			}
		})
	}
	reading.Wait()
	return m.sum(all)
}

func (a *account) take(now Reading) {
	// The time of the processor falls when a process ends that nobody of its family has waited for.
	if !a.last.At.IsZero() && now.At.After(a.last.At) && now.Processor >= a.last.Processor {
		a.cores = float64(now.Processor-a.last.Processor) / float64(now.At.Sub(a.last.At))
	}
	a.last = now
}

// total adds accounts up.
type total struct {
	wire.LocalUse
	all, withMemory, withCores int
}

func (t *total) add(a *account) {
	t.all++
	if a.last.Memory > 0 {
		t.Memory += a.last.Memory
		t.withMemory++
	}
	if a.cores >= 0 {
		t.Cores += a.cores
		t.withCores++
	}
}

// sum is the mean of the replicas of each function, and the sum of our own programs. A sum that lacks a part is not
// told.
func (m *meter) sum(all []Consumer) wire.LocalUsage {
	totals := map[string]total{}
	for _, c := range all {
		t := totals[c.Function]
		t.add(m.accounts[c.ID])
		t.KeepsMemory = c.KeepsMemory
		totals[c.Function] = t
	}
	usage := wire.LocalUsage{Replicas: map[string]wire.LocalUse{}}
	for function, t := range totals {
		switch {
		case function == "" && t.withCores == t.all:
			usage.Own = t.LocalUse
		case function == "" && t.withMemory == t.all:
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
