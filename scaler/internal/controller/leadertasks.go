package controller

import (
	"context"
	"time"
)

// maxTasksPerBatch limits how many leaderTasks share one reconcile pass.
const maxTasksPerBatch = 256

// leaderTask is a closure that another goroutine needs to run on the leader's goroutine, which owns the
// term's state.
type leaderTask struct {
	// snapshot is a fresh read of the queue's state, applied before run is called. If it is zero, the term's
	// current state is used.
	snapshot queueSnapshot
	run      func(*leaderTerm)
	done     chan struct{}
}

// runAsLeader calls run on the leader's goroutine and waits for it to return. The error is ErrNotLeading if
// this scaler does not lead or ctx is done.
func (c *Controller) runAsLeader(ctx context.Context, snapshot queueSnapshot, run func(*leaderTerm)) error {
	if c.Epoch() == 0 {
		return ErrNotLeading
	}
	task := leaderTask{snapshot: snapshot, run: run, done: make(chan struct{})}
	select {
	case c.leaderTasks <- task:
		<-task.done
		return nil
	case <-ctx.Done():
		return ErrNotLeading
	}
}

// runLeaderTasks runs the given tasks and any that are waiting. They share one reconcile pass, because a busy
// leader sleeps for up to 100 ms after each pass and could otherwise run only ten tasks a second.
func (t *leaderTerm) runLeaderTasks(ctx context.Context, tasks ...leaderTask) {
	for moreWaiting := true; moreWaiting && len(tasks) < maxTasksPerBatch; {
		select {
		case task := <-t.leaderTasks:
			tasks = append(tasks, task)
		default:
			moreWaiting = false
		}
	}
	var newestSnapshot queueSnapshot
	for _, task := range tasks {
		if task.snapshot.readStartedAt.After(newestSnapshot.readStartedAt) {
			newestSnapshot = task.snapshot
		}
	}
	if newestSnapshot.readStartedAt.After(t.queueState.readAt) {
		t.applySnapshot(newestSnapshot)
	}
	if !newestSnapshot.readStartedAt.IsZero() {
		t.reconcile(ctx, time.Now(), false)
	}
	for _, task := range tasks {
		task.run(t)
		close(task.done)
	}
}
