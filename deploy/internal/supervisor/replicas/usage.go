package replicas

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Consumers returns the processes whose resource usage is reported: the supervisor, the components, and the
// ready replicas.
func (f *Fleet) Consumers(context.Context) []localapi.Consumer {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := []localapi.Consumer{componentConsumer(os.Getpid())}
	for _, c := range f.ledger.Components() {
		if c.Alive && !strings.HasPrefix(c.Name, "process-") { // skip the manifest's processes
			all = append(all, componentConsumer(c.PID))
		}
	}
	for name, w := range f.workloads {
		for _, r := range w.replicas {
			if r.process != nil && r.published.State == wire.LocalReady {
				all = append(all, newConsumer(r.published.Instance, name, r.process.Usage))
			}
		}
	}
	return all
}

func componentConsumer(pid int) localapi.Consumer {
	return newConsumer(strconv.Itoa(pid), "", func() (int64, time.Duration, error) { return process.Usage(pid) })
}

func newConsumer(id, function string, readUsage func() (int64, time.Duration, error)) localapi.Consumer {
	return localapi.Consumer{ID: id, Function: function, Read: func(context.Context) (localapi.Reading, error) {
		memory, cpuTime, err := readUsage()
		return localapi.Reading{At: time.Now(), Memory: memory, Processor: cpuTime}, err
	}}
}
