package httpapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/printable"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// everyReplica, as the replica parameter, selects all replicas, including those that start later.
	everyReplica = "*"
	// replicaPollInterval is the interval for checking the function table for new replicas.
	replicaPollInterval = 500 * time.Millisecond
)

// replicaTail follows the output of one replica.
type replicaTail struct {
	lastSeen *wire.Replica // the table's entry at the last check
	stop     context.CancelFunc
	done     chan struct{}
	// hasOutput may be read only after done is closed.
	hasOutput bool
	out       io.Writer
}

func (r *replicaTail) Write(text []byte) (int, error) {
	r.hasOutput = true
	return r.out.Write(text)
}

func (r *replicaTail) isDone() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// needsRestart reports whether the tail has ended and must be started again. With the local supervisor and
// Docker, a tail survives restarts of the replica. On Kubernetes it ends with the container, and there is
// nothing to read before the container runs.
func (r *replicaTail) needsRestart(current *wire.Replica) bool {
	if !r.isDone() {
		return false
	}
	recovered := isReady(current) && !isReady(r.lastSeen)
	return !r.hasOutput || recovered || current.GetInstance() != r.lastSeen.GetInstance()
}

func isReady(r *wire.Replica) bool { return r.GetState() == wire.ReplicaState_REPLICA_STATE_READY }

// followAllReplicas streams the output of a function's replicas as they start and stop. It returns when ctx
// is done, the function is deleted, or a tail fails.
func (a *API) followAllReplicas(ctx context.Context, o Logs, name string, lines uint32, out io.Writer) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	startTail := func(r *wire.Replica) *replicaTail {
		ctx, stop := context.WithCancel(ctx)
		f := &replicaTail{stop: stop, done: make(chan struct{}), out: out}
		readers.Go(func() {
			defer close(f.done)
			defer stop()
			named := &linePrefixer{dst: f, name: r.GetName()}
			what := &wire.ReadLogRequest{Function: name, Replica: r.GetName(), Lines: lines, Follow: true}
			err := o.Read(ctx, what, &printable.Writer{W: named})
			err = cmp.Or(named.flush(), err)
			notStartedYet := !f.hasOutput && !isReady(r) && !errors.Is(err, queueclient.ErrLogRefused)
			if err != nil && ctx.Err() == nil && !notStartedYet && !errors.Is(err, queueclient.ErrNoLog) {
				fail(err)
			}
		})
		return f
	}
	tails := map[string]*replicaTail{}
	for {
		function, ok := a.Find(name)
		if !ok {
			return nil
		}
		replicas := function.Record().GetReplicas()
		replicas = replicas[max(0, len(replicas)-maxMergedReplicas):]
		for _, r := range replicas {
			if f := tails[r.GetName()]; f == nil || f.needsRestart(r) {
				tails[r.GetName()] = startTail(r)
			}
			tails[r.GetName()].lastSeen = r
		}
		for replica, f := range tails { // a removed replica may return, so keep its tail if possible
			removed := !slices.Contains(replicas, f.lastSeen)
			if removed && (f.isDone() || len(tails) > maxMergedReplicas) {
				f.stop()
				delete(tails, replica)
			}
		}
		if !notify.Pause(ctx, replicaPollInterval) {
			if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		}
	}
}
