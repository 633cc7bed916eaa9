package replicas

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// UsageSources returns the processes whose CPU and memory usage is reported, each as a agentapi.Consumer: the
// supervisor, the components, and the replicas that have started. One that has become unready counts too, because it
// may be too busy for its health check.
func (f *Fleet) UsageSources(context.Context) []agentapi.Consumer {
	var sources []agentapi.Consumer
	for _, pid := range f.ComponentPIDs() {
		sources = append(sources, componentUsageSource(pid))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, w := range f.workloads {
		for _, r := range w.replicas {
			if r.process != nil && (r.status.State == wire.LocalReady || r.status.State == wire.LocalNotReady) {
				readUsage := r.process.Usage
				if r.isForwarded { // the usage of a client such as `docker run` would make a busy server look idle
					readUsage = func() (int64, time.Duration, error) { return 0, 0, errors.ErrUnsupported }
				}
				sources = append(sources, newUsageSource(r.status.Instance, name, readUsage))
			}
		}
	}
	return sources
}

// ComponentPIDs returns the pids of the supervisor, the edges, the queue nodes and the scalers.
func (f *Fleet) ComponentPIDs() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	pids := []int{os.Getpid()}
	for _, c := range f.publisher.Components() {
		// The prefix "process-" marks the user's own entries under "processes" in the manifest.
		if c.Alive && !strings.HasPrefix(c.Name, "process-") {
			pids = append(pids, c.PID)
		}
	}
	return pids
}

func componentUsageSource(pid int) agentapi.Consumer {
	return newUsageSource(strconv.Itoa(pid), "", func() (int64, time.Duration, error) { return process.Usage(pid) })
}

// newUsageSource wraps readUsage, which returns the memory in bytes and the total CPU time. id distinguishes
// the process from earlier and later ones. function is empty for SlimFaas' own processes.
func newUsageSource(id, function string, readUsage func() (int64, time.Duration, error)) agentapi.Consumer {
	return agentapi.Consumer{
		ID:       id,
		Function: function,
		Read: func(context.Context) (agentapi.Reading, error) {
			memoryBytes, cpuTime, err := readUsage()
			return agentapi.Reading{At: time.Now(), Memory: memoryBytes, Processor: cpuTime}, err
		},
	}
}
