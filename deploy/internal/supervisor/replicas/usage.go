package replicas

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Consumers lists this program, the edges, queue nodes and scalers, and the ready replicas that it has started.
func (f *Fleet) Consumers(context.Context) []localapi.Consumer {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := []localapi.Consumer{program(os.Getpid())}
	for _, c := range f.ledger.Components() {
		if c.Alive && !strings.HasPrefix(c.Name, "process-") { // those are the manifest's
			all = append(all, program(c.PID))
		}
	}
	for name, w := range f.workloads {
		for _, r := range w.replicas {
			if r.process != nil && r.published.State == wire.LocalReady {
				all = append(all, consumer(r.published.Instance, name, r.process.Usage))
			}
		}
	}
	return all
}

func program(pid int) localapi.Consumer {
	return consumer(strconv.Itoa(pid), "", func() (int64, time.Duration, error) { return process.Usage(pid) })
}

func consumer(id, function string, uses func() (int64, time.Duration, error)) localapi.Consumer {
	return localapi.Consumer{ID: id, Function: function, Read: func(context.Context) (localapi.Reading, error) {
		memory, processor, err := uses()
		return localapi.Reading{At: time.Now(), Memory: memory, Processor: processor}, err
	}}
}
