package replicas

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// drainPollInterval is the pause between checks for open connections.
const drainPollInterval = 25 * time.Millisecond

// Restart replaces all replicas of a function, including those that are waiting after a crash.
// New requests wait for the replacements. A sleeping function stays asleep.
func (f *Fleet) Restart(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[name]
	switch {
	case w == nil:
		return fmt.Errorf("restarting %q: %w", name, agentapi.ErrUnknownFunction)
	case f.stopping:
		return fmt.Errorf("restarting %s: %w", name, agentapi.ErrStopping)
	case w.fn.DebugURL != "":
		return fmt.Errorf("restarting %s: %w: it runs elsewhere (debugUrl)", name, agentapi.ErrInvalid)
	}
	for _, r := range w.activeReplicas() {
		r.drainTimeout = wire.WatchDrainTimeout
		r.status.AwaitsDisconnect = true
		r.requestStop()
	}
	// The replacements start only when the old replicas have exited.
	w.waitingForOldReplicas = len(w.replicas) > 0
	w.configID = strconv.FormatUint(w.revision, 10)
	// Send the function's new state to the scalers that watch it.
	f.publish(w)
	return nil
}

// waitForConnectionsToClose waits until nothing is connected to port, the timeout passes, or a forced stop is
// requested. Unless port or timeout is 0, it first sleeps for one poll interval, so that the edges can learn that the
// replica is stopping.
func (f *Fleet) waitForConnectionsToClose(port int, timeout time.Duration) {
	for deadline := time.Now().Add(timeout); port != 0 && time.Now().Before(deadline); {
		select {
		case <-f.opts.ForceStopCh:
			return
		case <-time.After(drainPollInterval):
		}
		if !sockowner.HasConnections(port) {
			return
		}
	}
}

// Stop shuts down every replica, without a drain, and waits until all are gone. Nothing starts afterwards.
func (f *Fleet) Stop() {
	f.mu.Lock()
	f.stopping = true
	all := slices.Collect(maps.Values(f.workloads))
	f.mu.Unlock()
	f.stopInOrder(all)
	f.replicaGoroutines.Wait()
}

// stopInOrder shuts down workloads and waits for them. A function stops before its dependencies, because its
// SIGTERM handler may still need them.
func (f *Fleet) stopInOrder(workloads []*workload) {
	for len(workloads) > 0 {
		var batch []*workload
		batch, workloads = splitByDependents(workloads)
		var stopping []*replica
		f.mu.Lock()
		for _, w := range batch {
			if len(w.replicas) == 0 {
				continue
			}
			for _, r := range w.activeReplicas() {
				if !f.stopping && !w.isDrained {
					r.drainTimeout = max(wire.RemovalDrainTimeout-time.Since(w.leavingSince), wire.WatchDrainTimeout)
				}
				r.status.AwaitsDisconnect = true
				r.status.IsLeaving = true
				r.requestStop()
			}
			stopping = append(stopping, w.sortedReplicas()...)
			f.publish(w)
		}
		f.mu.Unlock()
		for _, r := range stopping {
			<-r.done
		}
	}
}

// StopBatches divides functions into the groups that stop together, each before those that it depends on.
func (f *Fleet) StopBatches(names []string) (batches [][]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for remaining := f.findWorkloads(names); len(remaining) > 0; {
		var batch []*workload
		batch, remaining = splitByDependents(remaining)
		var batchNames []string
		for _, w := range batch {
			batchNames = append(batchNames, w.fn.Name)
		}
		batches = append(batches, batchNames)
	}
	return batches
}

// splitByDependents separates the workloads on which none of the others depends from the rest. If there is no
// such workload, the dependencies form a cycle, and all are returned as withoutDependents.
func splitByDependents(workloads []*workload) (withoutDependents, withDependents []*workload) {
	dependencies := map[string]bool{}
	for _, w := range workloads {
		for _, name := range w.fn.Spec.DependsOn {
			dependencies[name] = true
		}
	}
	for _, w := range workloads {
		if dependencies[w.fn.Name] {
			withDependents = append(withDependents, w)
		} else {
			withoutDependents = append(withoutDependents, w)
		}
	}
	if len(withoutDependents) == 0 {
		return withDependents, nil
	}
	// The others may use a TCP server, such as a database, without declaring that.
	isTCPServer := func(w *workload) bool { return w.fn.Spec.TCPOnly }
	if others := slices.DeleteFunc(slices.Clone(withoutDependents), isTCPServer); len(others) > 0 {
		return others, slices.DeleteFunc(slices.Clone(workloads), func(w *workload) bool {
			return slices.Contains(others, w)
		})
	}
	return withoutDependents, withDependents
}
