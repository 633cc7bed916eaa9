package logapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// allReplicas is the value of ?replica= that selects all replicas, including those that start later.
	allReplicas = "*"
	// replicaPollInterval is the interval for checking the function table for new replicas.
	replicaPollInterval = 500 * time.Millisecond
)

// replicaTail follows the output of one replica.
type replicaTail struct {
	lastSeenEntry *wire.Replica // the replica's entry in the function table at the last poll
	stop          context.CancelFunc
	done          chan struct{} // closed when the tail has ended
	// hasOutput is true once the tail has written anything. It may be read only after done is closed.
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

// needsRestart reports whether the tail has ended and must be started again. If replicas run as local
// processes or in Docker, a tail survives restarts of the replica. On Kubernetes a tail ends with the
// container, and ends at once if the container is not running yet.
func (r *replicaTail) needsRestart(current *wire.Replica) bool {
	if !r.isDone() {
		return false
	}
	becameReady := isReady(current) && !isReady(r.lastSeenEntry)
	return !r.hasOutput || becameReady || current.GetInstance() != r.lastSeenEntry.GetInstance()
}

func isReady(r *wire.Replica) bool { return r.GetState() == wire.ReplicaState_REPLICA_STATE_READY }

// followAllReplicas streams the output of a function's replicas as they start and stop. It returns when ctx
// is done, the function is deleted, or a tail fails.
func (l Routes) followAllReplicas(
	ctx context.Context, name string, options logquery.Options, out io.Writer,
) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancelWithError := context.WithCancelCause(ctx)
	defer cancelWithError(nil)
	startTail := func(r *wire.Replica) *replicaTail {
		ctx, stop := context.WithCancel(ctx)
		tail := &replicaTail{stop: stop, done: make(chan struct{}), out: out}
		readers.Go(func() {
			defer close(tail.done)
			defer stop()
			prefixer := &linePrefixer{dst: tail, replicaName: r.GetName()}
			request := newReplicaLogRequest(name, r.GetName(), options)
			err := l.Queue.ReadLog(ctx, request, &printable.Writer{W: prefixer})
			err = cmp.Or(prefixer.flush(), err)
			isPermanent := errors.Is(err, queueclient.ErrLogRefused) || isUnsupported(err)
			notStartedYet := !tail.hasOutput && !isReady(r) && !isPermanent
			if err != nil && ctx.Err() == nil && !notStartedYet && !errors.Is(err, queueclient.ErrNoLog) {
				cancelWithError(err)
			}
		})
		return tail
	}
	tails := map[string]*replicaTail{}
	for {
		function, ok := l.api.FindFunction(name)
		if !ok {
			return nil
		}
		replicas := function.Record().GetReplicas()
		replicas = replicas[max(0, len(replicas)-maxMergedReplicas):]
		for _, r := range replicas {
			if tail := tails[r.GetName()]; tail == nil || tail.needsRestart(r) {
				tails[r.GetName()] = startTail(r)
			}
			tails[r.GetName()].lastSeenEntry = r
		}
		for replica, tail := range tails { // keep a removed replica's running tail, as the replica may return
			wasRemoved := !slices.Contains(replicas, tail.lastSeenEntry)
			if wasRemoved && (tail.isDone() || len(tails) > maxMergedReplicas) {
				tail.stop()
				delete(tails, replica)
			}
		}
		if !notify.Sleep(ctx, replicaPollInterval) {
			if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		}
	}
}
