package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// removalTime is kept back from the agent's own stop timeout, to save the results of runs and remove containers.
	removalTime = 2 * time.Second
	// cleanupTimeout bounds the requests to the engine at shutdown, apart from the wait for interrupted runs.
	cleanupTimeout = 8 * time.Second
)

// cleaner deals with the agent's own containers when it exits. It has no state, and asks the engine what exists.
type cleaner struct {
	engine    *engine.Client
	log       *slog.Logger
	namespace string
	own       *ownContainer
	runs      *runs.Manager
}

// cleanUpOnExit is called after Driver.Run has returned, and may remove the containers that the
// agent created: clones (extra replicas of a function) and job runs.
//
// Compose stops the scalers before the agent, so if no scaler is connected, the whole installation is
// shutting down. Unfinished runs are then interrupted, and the containers are removed. Otherwise only
// the agent is being replaced, and its successor adopts the containers. The marker for prunes is always removed.
func (cl *cleaner) cleanUpOnExit(connectedScalers int) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	var markerRemoval sync.WaitGroup
	markerRemoval.Go(func() { cl.removeMarker(ctx) })
	defer markerRemoval.Wait()
	if connectedScalers > 0 {
		cl.log.Info("scalers are still running, leaving clones and job runs to the next docker-driver")
		return nil
	}
	// List the clones afresh, because the agent may not have observed one that it created a moment ago.
	clones, err := cl.engine.ListByLabels(ctx, label.CloneOf)
	if err != nil {
		return err
	}
	runs, err := cl.engine.ListByLabels(ctx, label.RunID)
	if err != nil {
		return err
	}
	isForeign := func(c container.Summary) bool { return !label.InNamespace(c.Labels, cl.namespace) }
	clones, runs = slices.DeleteFunc(clones, isForeign), slices.DeleteFunc(runs, isForeign)
	if len(runs) > 0 && cl.own.hasSuccessor(ctx) {
		// The other runs start again, because one that calls SlimFaas would use up its retries in the meantime.
		runs = slices.DeleteFunc(runs, func(run container.Summary) bool { return !cl.hasRetryLeft(ctx, run.ID) })
	}
	var removedClones int
	var cloneErr error
	var wg sync.WaitGroup
	wg.Go(func() { removedClones, cloneErr = removeContainers(ctx, cl.engine, idsOf(clones)) })
	removedRuns, err := cl.interruptAndRemove(runs, cl.own.stopTimeout(ctx)-removalTime)
	wg.Wait()
	removedCount, err := removedClones+removedRuns, errors.Join(cloneErr, err)
	cl.log.Info("no scaler is running, removed clones and job runs", "removed", removedCount)
	if err != nil {
		return fmt.Errorf("some clones were not removed; run `scaler docker-driver sweep`: %w", err)
	}
	return nil
}

func (cl *cleaner) removeMarker(ctx context.Context) {
	if cl.own.identity().containerID == "" { // it has created none
		return
	}
	ids, err := listMarkers(ctx, cl.engine, cl.namespace)
	if err == nil {
		_, err = removeContainers(ctx, cl.engine, ids)
	}
	if err != nil {
		cl.log.Warn("cannot remove the marker container", "err", err)
	}
}

// interruptAndRemove gives the unfinished runs until stopTimeout after the agent's stop signal to exit, saves the
// results of all runs, and removes their containers.
func (cl *cleaner) interruptAndRemove(
	runs []container.Summary, stopTimeout time.Duration,
) (removedCount int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), max(stopTimeout, 0)+cleanupTimeout)
	defer cancel()
	cl.runs.Interrupt(ctx, idsOf(slices.DeleteFunc(slices.Clone(runs), hasExited)), stopTimeout)
	hasSavedResult, err := cl.runs.SaveResults()
	if err != nil {
		cl.log.Warn("keeping the containers of ended runs until the next start", "err", err)
	}
	return removeContainers(ctx, cl.engine, idsOf(slices.DeleteFunc(runs, func(run container.Summary) bool {
		return hasExited(run) && !slices.ContainsFunc(run.Names, func(name string) bool { return hasSavedResult[name[1:]] })
	})))
}

func idsOf(containers []container.Summary) (ids []string) {
	for _, c := range containers {
		ids = append(ids, c.ID)
	}
	return ids
}

// hasRetryLeft reports whether the run in a container is known not to be in its last attempt.
func (cl *cleaner) hasRetryLeft(ctx context.Context, id string) bool {
	c, err := cl.engine.InspectContainer(ctx, id)
	return err == nil && c != nil && runs.HasRetryLeft(c)
}

// hasExited reports whether a run's container has exited. Such a container is kept unless its result has been
// saved, because the queue may not have the result yet.
func hasExited(run container.Summary) bool {
	return run.State == container.StateExited || run.State == container.StateDead
}

// removeContainers removes containers concurrently, and returns how many it removed.
func removeContainers(ctx context.Context, e *engine.Client, ids []string) (removedCount int, err error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, id := range ids {
		wg.Go(func() {
			removeErr := e.RemoveContainer(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if removeErr != nil {
				err = errors.Join(err, fmt.Errorf("removing container %s: %w", engine.ShortID(id), removeErr))
				return
			}
			removedCount++
		})
	}
	wg.Wait()
	return removedCount, err
}

// Sweep removes orphaned clones, whose originals (the user's containers that they were copied from) no longer
// exist, and prints the count to out. If the socket in StateDir shows that the agent was killed, it also
// removes the installation's other clones, its unfinished runs and its marker. With removeEverything, it removes
// all those on the engine. It uses only the options Host, Namespace and StateDir.
func Sweep(ctx context.Context, o Options, removeEverything bool, out io.Writer) error {
	e, err := engine.New(o.Host)
	if err != nil {
		return err
	}
	defer e.Close()
	functionContainers, err := e.ListByLabels(ctx, label.Function)
	if err != nil {
		return err
	}
	runs, err := e.ListByLabels(ctx, label.RunID)
	if err != nil {
		return err
	}
	hasOriginal := map[workloadKey]bool{}
	for _, c := range functionContainers {
		if c.Labels[label.CloneOf] == "" && len(c.Names) > 0 {
			hasOriginal[workloadKey{c.Labels[compose.LabelProject], label.ShortName(c.Labels, c.Names[0][1:])}] = true
		}
	}
	agentKilled := agentWasKilled(ctx, o.StateDir)
	shouldRemove := func(c container.Summary) bool {
		return removeEverything || (agentKilled && label.InNamespace(c.Labels, cmp.Or(o.Namespace, label.DefaultNamespace)))
	}
	var ids []string
	for _, c := range functionContainers {
		if clonedFunction := c.Labels[label.CloneOf]; clonedFunction != "" &&
			(shouldRemove(c) || !hasOriginal[workloadKey{c.Labels[compose.LabelProject], clonedFunction}]) {
			ids = append(ids, c.ID)
		}
	}
	for _, c := range runs {
		if shouldRemove(c) && (removeEverything || !hasExited(c)) {
			ids = append(ids, c.ID)
		}
	}
	markers, err := e.ListByLabels(ctx, label.PruneMarker)
	if err != nil {
		return err
	}
	for _, c := range markers {
		if removeEverything || (agentKilled && c.Labels[label.PruneMarker] == cmp.Or(o.Namespace, label.DefaultNamespace)) {
			ids = append(ids, c.ID)
		}
	}
	removedCount, err := removeContainers(ctx, e, ids)
	fmt.Fprintf(out, "removed %d containers\n", removedCount)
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
