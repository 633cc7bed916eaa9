package controller

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// saveActivityAsync persists activity in the background.
func (t *term) saveActivityAsync(ctx context.Context) {
	ops, saving := t.unsavedActivity()
	if len(ops) == 0 {
		return
	}
	t.tasks.Go(func() {
		if t.writeActivity(ctx, ops) != nil {
			return
		}
		t.deliverResult(ctx, taskResult{savedActivity: saving})
	})
}

// flushActivity saves activity before the term ends. ctx outlives the term, so persist sets a timeout.
func (t *term) flushActivity(ctx context.Context, _ time.Time) {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout/2)
	defer cancel()
	if ops, _ := t.unsavedActivity(); len(ops) > 0 {
		_ = t.writeActivity(ctx, ops) //nolint:errcheck // logged there
	}
}

// unsavedActivity returns the operations that save the changed activity times, and the times that they save.
func (t *term) unsavedActivity() ([]*wire.Op, map[string]time.Time) {
	const (
		minChange = time.Second // a smaller change is not saved
		maxPerOp  = 1000        // activities in one operation
	)
	now := time.Now()
	var ops []*wire.Op
	var batch *wire.RecordActivity
	saving := map[string]time.Time{}
	for name, at := range t.latestActivity {
		if at.Sub(t.savedActivity[name]) < minChange {
			continue
		}
		if batch == nil || len(batch.Activities) == maxPerOp {
			batch = &wire.RecordActivity{}
			ops = append(ops, &wire.Op{Op: &wire.Op_RecordActivity{RecordActivity: batch}})
		}
		saving[name] = at
		age := max(now.Sub(at), 0).Milliseconds()
		//nolint:gosec // not negative
		batch.Activities = append(batch.Activities, &wire.Activity{Function: name, AgeMs: uint64(age)})
	}
	return ops, saving
}

func (t *term) writeActivity(ctx context.Context, ops []*wire.Op) error {
	for _, op := range ops {
		opCtx, cancel := context.WithTimeout(ctx, queueTimeout)
		_, err := t.Queue.Do(opCtx, op)
		cancel()
		if err != nil {
			t.Log.Warn("cannot save activity; will retry", "err", err)
			return err
		}
	}
	return nil
}
