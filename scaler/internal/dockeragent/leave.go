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

// leaveWithin bounds the removal of clones at the end: compose waits 10 s where nothing else is written.
const leaveWithin = 8 * time.Second

// leave ends the driver's part after Run has ended. Where no scaler watches, the whole installation goes, and with it the clones and the runs
// that have not ended, which begin anew next time: compose stops scalers before this program. Otherwise a successor is on its way and takes
// them over.
func (d *Driver) leave(watchers int) error {
	d.save(time.Now().Add(-engineEnds))
	if watchers > 0 {
		d.o.Log.Info("scalers run, so clones and runs of jobs are left to the next docker-driver")
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveWithin)
	defer cancel()
	// Asked of the engine: one may have been made a moment ago.
	clones, err := d.engine.labelled(ctx, labelCloneOf)
	if err != nil {
		return err
	}
	runs, err := d.engine.labelled(ctx, labelRun)
	if err != nil {
		return err
	}
	kept, err := d.runs.keepEnds()
	if err != nil {
		d.o.Log.Warn("the containers of runs that have ended stay until the next start", "err", err)
	}
	runs = slices.DeleteFunc(runs, func(run container.Summary) bool {
		return ended(run) && !slices.ContainsFunc(run.Names, func(name string) bool { return kept[name[1:]] })
	})
	var ours []string
	for _, c := range append(clones, runs...) {
		if isOurs(c.Labels, d.o.Namespace) {
			ours = append(ours, c.ID)
		}
	}
	removed, err := removeAll(ctx, d.engine, ours)
	d.o.Log.Info("no scaler runs any more: clones and runs of jobs are removed", "removed", removed)
	if err != nil {
		return fmt.Errorf("clones are left, and `scaler docker-driver sweep` removes them: %w", err)
	}
	return nil
}

// ended says whether a run is over. Its container stays then, unless its end is written elsewhere: the queue may not know yet how it ended.
func ended(run container.Summary) bool {
	return run.State == container.StateExited || run.State == container.StateDead
}

func removeAll(ctx context.Context, e *engine, ids []string) (removed int, err error) {
	var wait sync.WaitGroup
	var mu sync.Mutex
	for _, id := range ids {
		wait.Go(func() {
			failed := e.remove(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("removing container %s: %w", short(id), failed))
				return
			}
			removed++
		})
	}
	wait.Wait()
	return removed, err
}

// Sweep removes the clones that nobody looks after, and says what it did. Those are the clones without their original. Where the socket in
// StateDir shows that its docker-driver was killed, they are all clones of the installation, and its runs of jobs that have not ended. all
// removes every clone and every run on the engine. Of the options Host, Namespace and StateDir count.
func Sweep(ctx context.Context, o Options, all bool, out io.Writer) error {
	e, err := connect(o.Host)
	if err != nil {
		return err
	}
	defer e.close()
	functions, err := e.labelled(ctx, labelFunction)
	if err != nil {
		return err
	}
	runs, err := e.labelled(ctx, labelRun)
	if err != nil {
		return err
	}
	originals := map[key]bool{}
	for _, c := range functions {
		if c.Labels[labelCloneOf] == "" && len(c.Names) > 0 {
			originals[key{c.Labels[composeProject], functionName(c.Labels, c.Names[0][1:])}] = true
		}
	}
	dead := killed(ctx, o.StateDir)
	left := func(c container.Summary) bool {
		return all || dead && isOurs(c.Labels, cmp.Or(o.Namespace, defaultNamespace))
	}
	var ids []string
	for _, c := range functions {
		if of := c.Labels[labelCloneOf]; of != "" && (left(c) || !originals[key{c.Labels[composeProject], of}]) {
			ids = append(ids, c.ID)
		}
	}
	for _, c := range runs {
		if left(c) && (all || !ended(c)) {
			ids = append(ids, c.ID)
		}
	}
	removed, err := removeAll(ctx, e, ids)
	fmt.Fprintf(out, "removed %d containers\n", removed)
	return err
}

// killed says whether a docker-driver has served in a folder and ended without clearing up: its socket is there, and nobody listens.
func killed(ctx context.Context, dir string) bool {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, wire.LocalSocket))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
