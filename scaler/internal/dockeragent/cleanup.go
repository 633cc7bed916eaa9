package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// cleanupTimeout bounds the removal of containers at shutdown. By default, Compose kills the agent after 10
// s.
const cleanupTimeout = 8 * time.Second

// cleanUpOnExit saves the state after Run has returned. watchers is the number of connected scalers.
//
// Compose stops the scalers before the agent, so no watchers means that the whole installation is shutting
// down. Clones and runs are then removed, and unfinished runs start again next time. Otherwise the agent is
// being replaced, and its successor adopts them.
func (d *Driver) cleanUpOnExit(watchers int) error {
	d.saveState(time.Now().Add(-engineShutdownWindow))
	if watchers > 0 {
		d.opts.Log.Info("scalers are still running, leaving clones and job runs to the next docker-driver")
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	// Ask the engine, because a clone may have been created a moment ago.
	clones, err := d.engine.listByLabels(ctx, labelCloneOf)
	if err != nil {
		return err
	}
	runs, err := d.engine.listByLabels(ctx, labelRun)
	if err != nil {
		return err
	}
	saved, err := d.runs.saveResults()
	if err != nil {
		d.opts.Log.Warn("keeping the containers of ended runs until the next start", "err", err)
	}
	runs = slices.DeleteFunc(runs, func(run container.Summary) bool {
		return hasExited(run) && !slices.ContainsFunc(run.Names, func(name string) bool { return saved[name[1:]] })
	})
	var ours []string
	for _, c := range append(clones, runs...) {
		if inNamespace(c.Labels, d.opts.Namespace) {
			ours = append(ours, c.ID)
		}
	}
	removed, err := removeAll(ctx, d.engine, ours)
	d.opts.Log.Info("no scaler is running, removed clones and job runs", "removed", removed)
	if err != nil {
		return fmt.Errorf("clones are left, and `scaler docker-driver sweep` removes them: %w", err)
	}
	return nil
}

// hasExited reports whether a run's container has exited. Such a container is kept unless its result has been
// saved, because the queue may not have the result yet.
func hasExited(run container.Summary) bool {
	return run.State == container.StateExited || run.State == container.StateDead
}

// removeAll removes containers concurrently, and returns how many it removed.
func removeAll(ctx context.Context, e *engine, ids []string) (removed int, err error) {
	var wait sync.WaitGroup
	var mu sync.Mutex
	for _, id := range ids {
		wait.Go(func() {
			failed := e.removeContainer(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("removing container %s: %w", shortID(id), failed))
				return
			}
			removed++
		})
	}
	wait.Wait()
	return removed, err
}

// Sweep removes orphaned clones, whose originals no longer exist, and prints the count to out. If the socket
// in StateDir shows that the agent was killed, it also removes the installation's other clones and its
// unfinished runs. With all, it removes every clone and run on the engine. It uses only the options Host,
// Namespace and StateDir.
func Sweep(ctx context.Context, o Options, all bool, out io.Writer) error {
	e, err := newEngine(o.Host)
	if err != nil {
		return err
	}
	defer e.close()
	functions, err := e.listByLabels(ctx, labelFunction)
	if err != nil {
		return err
	}
	runs, err := e.listByLabels(ctx, labelRun)
	if err != nil {
		return err
	}
	originals := map[workloadKey]bool{}
	for _, c := range functions {
		if c.Labels[labelCloneOf] == "" && len(c.Names) > 0 {
			originals[workloadKey{c.Labels[composeProject], functionName(c.Labels, c.Names[0][1:])}] = true
		}
	}
	dead := agentWasKilled(ctx, o.StateDir)
	shouldRemove := func(c container.Summary) bool {
		return all || dead && inNamespace(c.Labels, cmp.Or(o.Namespace, defaultNamespace))
	}
	var ids []string
	for _, c := range functions {
		if of := c.Labels[labelCloneOf]; of != "" &&
			(shouldRemove(c) || !originals[workloadKey{c.Labels[composeProject], of}]) {
			ids = append(ids, c.ID)
		}
	}
	for _, c := range runs {
		if shouldRemove(c) && (all || !hasExited(c)) {
			ids = append(ids, c.ID)
		}
	}
	removed, err := removeAll(ctx, e, ids)
	fmt.Fprintf(out, "removed %d containers\n", removed)
	return err
}

// agentWasKilled reports whether dir holds a socket on which nothing listens, left by an agent that did not
// shut down.
func agentWasKilled(ctx context.Context, dir string) bool {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, wire.LocalSocket))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
