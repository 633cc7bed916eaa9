package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// queueWithin bounds one request to the queue, with the wait for a leader.
	queueWithin = 5 * time.Second
	// listedWithin is how long a registered worker may be missing from this edge's table.
	listedWithin = 5 * time.Second
	// againAfter is the pause before the queue is asked again.
	againAfter = 250 * time.Millisecond
	// resultWithin is how long a result is offered to a queue that does not answer.
	resultWithin = time.Minute
)

// verdict is what the queue says of a worker. With WORKER_VERDICT_UNSPECIFIED, notNow says why.
type verdict struct {
	is     wire.WorkerVerdict
	notNow string
}

// admit registers the worker. Either refusal says why that is never possible, or notNow says why it is not possible at
// the moment, or both are empty: then this edge's table has the worker.
func (c *conn) admit(r *protocol.Registration) (refusal, notNow string) {
	external, refusal := c.who.authorize(c.hub.Names, r.Name)
	if refusal != "" {
		return refusal, ""
	}
	if external {
		c.warnOfPrivateSubscriptions(r)
	}
	c.mu.Lock()
	c.external = external
	c.function = &wire.WorkerFunction{
		Name: r.Name, Namespace: c.who.Namespace, Specification: function.Encode(r.Spec), Fingerprint: r.Fingerprint,
		Holder: c.who.quotaHolder(),
	}
	c.limit = r.Spec.NumberParallelRequestPerPod
	c.syncTimeout = time.Duration(max(1, r.Spec.Configuration.DefaultSync.HttpTimeout)) * time.Second
	c.asyncTimeout = time.Duration(r.Spec.Configuration.DefaultAsync.HttpTimeout) * time.Second
	c.mu.Unlock()
	v := c.ask()
	if v.is == wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION && notify.Pause(c.life, 2*againAfter) {
		v = c.ask() // the last of the other workers may have just left another edge
	}
	switch v.is {
	case wire.WorkerVerdict_WORKER_VERDICT_REGISTERED:
	case wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD:
		return fmt.Sprintf(protocol.Workload, r.Written), ""
	case wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS:
		return fmt.Sprintf(protocol.Workload, r.Written) + " It is absent, but its async calls or dead letters are still " +
			"stored. Choose another name, or have an operator cancel the calls and purge the dead letters.", ""
	case wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION:
		return fmt.Sprintf(protocol.Different, r.Written), ""
	case wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE:
		return fmt.Sprintf("Function '%s' belongs to another namespace: its workers are connected, "+
			"or its calls still wait. Choose another name.", r.Written), ""
	default:
		return "", v.notNow + "; try again"
	}
	late := time.NewTimer(listedWithin)
	defer late.Stop()
	select {
	case <-c.listed:
		return "", ""
	case <-late.C:
	case <-c.life.Done():
	}
	return "", "no scaler has written the worker into the function table; try again"
}

// ask waits for the queue's verdict on a new worker.
func (c *conn) ask() verdict {
	c.hub.join(c)
	select {
	case v := <-c.verdicts:
		return v
	case <-c.life.Done():
		return verdict{notNow: "this edge stops"}
	}
}

// join has the worker stated to the queue, as it will be then.
func (h *Hub) join(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.joins[c] = struct{}{}
	h.changed.Send()
}

// remove has the worker taken out of the queue.
func (h *Hub) remove(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leaves[id] = struct{}{}
	h.changed.Send()
}

// Changed follows the function table, and never blocks. A worker that the table has at this edge, and that is not
// here, is removed: the queue may have taken a registration without this edge hearing of it.
func (h *Hub) Changed(record *wire.FunctionRecord) {
	if record.GetKind() != wire.KindWorker {
		h.updateStandby(record, nil)
		return
	}
	session, _ := h.Session()
	var listed []*conn
	for _, r := range record.GetReplicas() {
		if r.GetWorker().GetSession() != session {
			continue
		}
		if c := h.find(r.GetInstance()); c != nil {
			c.listed.Send()
			listed = append(listed, c)
		} else {
			h.remove(r.GetInstance())
		}
	}
	h.updateStandby(record, listed)
}

// tellQueue hands joins and leaves to the queue until ctx ends. One request is under way at a time, so their order
// holds, and the next request gathers meanwhile.
func (h *Hub) tellQueue(ctx context.Context) {
	var retry <-chan time.Time
	for ctx.Err() == nil {
		if retry == nil && h.hasStandby() {
			retry = time.After(standbyInterval)
		}
		select {
		case <-h.changed:
		case <-retry:
			retry = nil
			h.retryStandby()
		case <-ctx.Done():
			return
		}
		change, joining := h.gather()
		if len(joining)+len(change.GetLeaves()) == 0 {
			continue
		}
		answer, err := h.change(ctx, change)
		switch {
		case errors.Is(err, queueclient.ErrOlder):
			answer = &wire.ChangeWorkersResponse{NotNow: "a queue node runs an older release"}
		case err != nil:
			if ctx.Err() == nil {
				h.Log.Warn("the queue was not told of workers", "err", err)
			}
			answer = &wire.ChangeWorkersResponse{NotNow: "the queue does not answer"}
			for _, id := range change.GetLeaves() {
				h.remove(id)
			}
		}
		again := err != nil
		for i, c := range joining {
			v := verdict{notNow: answer.GetNotNow()}
			if i < len(answer.GetVerdicts()) {
				v.is = answer.GetVerdicts()[i]
			}
			again = c.judged(v, change.GetSession()) || again
		}
		if again {
			notify.Pause(ctx, againAfter)
		}
		h.changed.Send() // more may wait than fits into a request
	}
}

// tellLast hands in the leaves that are left at the stop. The end of the session removes these workers, too, but the
// session lasts until all other requests of the edge have ended.
func (h *Hub) tellLast(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, linger)
	defer cancel()
	for change, _ := h.gather(); len(change.GetLeaves()) > 0; change, _ = h.gather() {
		if _, err := h.change(ctx, change); err != nil {
			return
		}
	}
}

// gather takes what fits into one request.
func (h *Hub) gather() (change *wire.ChangeWorkersRequest, joining []*conn) {
	change = &wire.ChangeWorkersRequest{}
	var taken []*conn
	h.mu.Lock()
	for id := range h.leaves {
		if len(change.Leaves) < wire.MaxWorkerChanges {
			change.Leaves = append(change.Leaves, id)
			delete(h.leaves, id)
		}
	}
	for c := range h.joins {
		if len(taken) < wire.MaxWorkerChanges {
			taken = append(taken, c)
			delete(h.joins, c)
		}
	}
	h.mu.Unlock()
	size := 0
	for _, c := range taken {
		if size > wire.MaxBatchBytes {
			h.join(c)
		} else if j := c.stated(); j != nil {
			change.Joins, joining, size = append(change.Joins, j), append(joining, c), size+proto.Size(j)
		}
	}
	return change, joining
}

// change sends one request, once the edge has a session.
func (h *Hub) change(ctx context.Context, change *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, queueWithin)
	defer cancel()
	session, connected := h.Session()
	for ; !connected; session, connected = h.Session() {
		if !notify.Pause(ctx, againAfter/10) {
			return nil, errors.New("waiting for a session with the queue: the time is up")
		}
	}
	address, err := h.Address(ctx)
	if err != nil {
		return nil, err
	}
	change.Session = session
	for _, j := range change.GetJoins() {
		j.Worker.Edge = address
	}
	return h.Queue.ChangeWorkers(ctx, change) //nolint:wrapcheck // the client names the step
}

// stated is the worker as the queue is to have it; nil: the worker is on its way out.
func (c *conn) stated() *wire.WorkerJoin {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase >= leaving {
		return nil
	}
	return &wire.WorkerJoin{Function: c.function, Worker: &wire.Worker{
		Id: c.id, Function: c.function.GetName(), Silent: c.silent.Load(),
		MaxMessage: uint64(c.maxMessage), //nolint:gosec // the value is not negative
	}}
}

// judged takes the queue's verdict. again says that the worker is stated once more.
func (c *conn) judged(v verdict, session uint64) (again bool) {
	registered := v.is == wire.WorkerVerdict_WORKER_VERDICT_REGISTERED
	c.mu.Lock()
	first, phase := c.session == 0, c.phase
	if registered {
		c.session = session
	}
	c.mu.Unlock()
	switch {
	case phase >= leaving:
		if registered {
			c.hub.remove(c.id)
		}
	case first:
		c.verdicts <- v // ask waits for it, and there is room for one
	case v.is == wire.WorkerVerdict_WORKER_VERDICT_UNSPECIFIED:
		c.hub.join(c)
		return true
	case v.is == wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD, v.is == wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS:
		c.hub.putOnStandby(c)
	case !registered:
		c.leave() // others took the name while this edge had no session; the worker is told when it comes back
	}
	return false
}

// handIn gives the queue a result for which no attempt waits on this connection. It blocks while too many results of
// the worker are on their way.
func (c *conn) handIn(call string, status int) {
	id, err := callid.Parse(call)
	if err != nil {
		return
	}
	h := c.hub
	select {
	case c.results <- struct{}{}:
	case <-h.life.Done():
		return
	}
	result := &wire.EndWorkerCallRequest{
		Id: id[:], Function: c.function.GetName(), Status: uint32(status), //nolint:gosec // a status is 200 to 999
	}
	c.handing.Go(func() {
		defer func() { <-c.results }()
		ctx, cancel := context.WithTimeout(h.life, resultWithin)
		defer cancel()
		for err := h.Queue.EndWorkerCall(ctx, result); err != nil; err = h.Queue.EndWorkerCall(ctx, result) {
			if !notify.Pause(ctx, againAfter) {
				h.Log.Warn("a worker's result did not reach the queue, so the call is tried again",
					"fn", result.GetFunction(), "call", call, "err", err)
				return
			}
		}
	})
}
