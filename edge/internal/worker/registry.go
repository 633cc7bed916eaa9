package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// queueTimeout limits one request to the queue, including the wait for a leader.
	queueTimeout = 5 * time.Second
	// functionTableTimeout is how long a newly registered worker may take to appear in this edge's function table.
	functionTableTimeout = 5 * time.Second
	// retryInterval is the pause before a request to the queue is retried.
	retryInterval = 250 * time.Millisecond
	// resultTimeout is how long the submission of a result is retried while the queue is unavailable.
	resultTimeout = time.Minute
)

// registrationVerdict is the queue's decision on a worker's registration. If code is
// WORKER_VERDICT_UNSPECIFIED, there is no decision yet and retryReason says why.
type registrationVerdict struct {
	code        wire.WorkerVerdict
	retryReason string
	name        string // of the function in the table; empty if it is the requested one
}

// register authorizes the worker, registers it with the queue, and waits until this edge's function table
// lists it. On success both results are empty. Otherwise permanentRefusal explains a permanent failure, or
// retryReason a temporary one.
func (c *conn) register(r *protocol.Registration) (permanentRefusal, retryReason string) {
	isExternal, permanentRefusal := c.identity.authorize(c.hub.AllowedNames, r.Name)
	if permanentRefusal != "" {
		return permanentRefusal, ""
	}
	if isExternal {
		c.warnPrivateSubscriptions(r)
		r.Spec.JoinsStreamsOnly = len(r.Spec.SubscribeStreams) > 0
	}
	c.mu.Lock()
	c.external = isExternal
	c.function = &wire.WorkerFunction{
		Name:          r.Name,
		Namespace:     c.identity.Namespace,
		Specification: function.Encode(r.Spec),
		Fingerprint:   r.Fingerprint,
		Holder:        c.identity.nameQuotaOwner(isExternal),
		ListsStreams:  true,
	}
	c.hasStreams = len(r.Spec.SubscribeStreams) > 0
	c.maxCalls = r.Spec.NumberParallelRequestPerPod
	c.syncTimeout = time.Duration(max(1, r.Spec.Configuration.DefaultSync.HttpTimeout)) * time.Second
	c.asyncTimeout = time.Duration(r.Spec.Configuration.DefaultAsync.HttpTimeout) * time.Second
	c.mu.Unlock()
	v := c.requestVerdict()
	if v.code == wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION && notify.Sleep(c.ctx, 2*retryInterval) {
		// The verdict means that the function's other workers have a different configuration. Ask once more,
		// because the last of them may have just left another edge.
		v = c.requestVerdict()
	}
	switch v.code {
	case wire.WorkerVerdict_WORKER_VERDICT_REGISTERED:
	case wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD: // a Kubernetes workload has this name
		return fmt.Sprintf(protocol.RefusalWorkloadExists, r.OriginalName), ""
	case wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS: // calls for a deleted workload of this name remain
		return fmt.Sprintf(protocol.RefusalWorkloadExists,
			r.OriginalName) + " The workload no longer exists, but its " +
			"async calls or dead letters are still stored. Choose another name, or have an operator cancel the calls and " +
			"purge the dead letters.", ""
	case wire.WorkerVerdict_WORKER_VERDICT_CONFIGURATION:
		return fmt.Sprintf(protocol.RefusalConfigMismatch, r.OriginalName), ""
	case wire.WorkerVerdict_WORKER_VERDICT_STREAM_CONFLICT:
		return protocol.RefusalStreamConflict, ""
	case wire.WorkerVerdict_WORKER_VERDICT_NAMESPACE:
		return fmt.Sprintf("Function '%s' belongs to another namespace, which has connected workers, or stored calls, "+
			"results or idempotency keys. Choose another name.", r.OriginalName), ""
	default:
		return "", v.retryReason + "; try again"
	}
	timeout := time.NewTimer(functionTableTimeout)
	defer timeout.Stop()
	select {
	case <-c.listedInFunctionTable:
		return c.awaitSubscriptions()
	case <-timeout.C:
	case <-c.ctx.Done():
	}
	if c.hasStreams {
		return "", "no scaler that supports streams has added the worker to the function table yet; try again"
	}
	return "", "no scaler has added the worker to the function table yet; try again"
}

// awaitSubscriptions waits until the worker's function is subscribed to its streams, so that it gets every message
// that is published after the registration was accepted. The results are those of register.
func (c *conn) awaitSubscriptions() (permanentRefusal, retryReason string) {
	if !c.hasStreams {
		return "", ""
	}
	ctx, cancel := context.WithTimeout(c.ctx, queueTimeout+wire.WorkerStreamsTimeout)
	defer cancel()
	registered := proto.CloneOf(c.function)
	registered.Name = c.functionName()
	resp, err := c.hub.Queue.AwaitWorkerStreams(ctx, &wire.AwaitWorkerStreamsRequest{Function: registered})
	switch {
	case err != nil:
		return "", "the queue is not responding; try again"
	case resp.GetVerdict() == wire.WorkerVerdict_WORKER_VERDICT_REGISTERED:
		return "", ""
	case resp.GetVerdict() == wire.WorkerVerdict_WORKER_VERDICT_STREAM_CONFLICT:
		return protocol.RefusalStreamConflict, ""
	}
	return "", resp.GetRetryReason() + "; try again"
}

// requestVerdict submits the registration of a new worker and waits for the queue's verdict.
func (c *conn) requestVerdict() registrationVerdict {
	c.hub.scheduleRegister(c)
	select {
	case v := <-c.registrationVerdicts:
		return v
	case <-c.ctx.Done():
		return registrationVerdict{retryReason: "the edge is shutting down"}
	}
}

// scheduleRegister adds a join, which registers the worker or updates its status, to the next request to the
// queue. The request carries the state that c has when it is sent.
func (h *Hub) scheduleRegister(c *conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pendingRegistrations[c] = struct{}{}
	h.changesPending.Send()
}

// scheduleUnregister adds a leave, which unregisters the worker, to the next request to the queue.
func (h *Hub) scheduleUnregister(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pendingUnregistrations[id] = struct{}{}
	h.changesPending.Send()
}

// OnRecordChanged must be called for each change to the function table. It never blocks. If the record lists
// a worker at this edge that is not connected, the worker is unregistered: the queue may have committed a
// registration whose response was lost.
func (h *Hub) OnRecordChanged(record *wire.FunctionRecord) {
	if record.GetKind() != wire.KindWorker {
		h.updateStandby(record, nil)
		return
	}
	session, _ := h.Session()
	var listedConns []*conn
	for _, r := range record.GetReplicas() {
		if r.GetWorker().GetSession() != session {
			continue
		}
		// A worker's instance in the function table is the ID of its connection.
		if c := h.connByID(r.GetInstance()); c != nil {
			c.noteListed(record)
			listedConns = append(listedConns, c)
		} else {
			h.scheduleUnregister(r.GetInstance())
		}
	}
	h.updateStandby(record, listedConns)
}

// noteListed tells register that the function table lists the worker. A record that lists no streams does not
// count for a worker with streams: it starts no subscription, and the worker would miss messages without knowing.
func (c *conn) noteListed(record *wire.FunctionRecord) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasStreams || record.GetListsStreams() {
		c.listedInFunctionTable.Send()
	}
}

// syncRegistrations sends pending registrations and unregistrations, which the queue calls joins and leaves,
// until ctx is canceled. Only one request is in flight at a time, which preserves their order; the next batch
// accumulates meanwhile.
func (h *Hub) syncRegistrations(ctx context.Context) {
	var standbyRetry <-chan time.Time
	for ctx.Err() == nil {
		if standbyRetry == nil && h.hasStandbyWorkers() {
			standbyRetry = time.After(standbyRetryInterval)
		}
		select {
		case <-h.changesPending:
		case <-standbyRetry:
			standbyRetry = nil
			h.reregisterStandbyWorkers()
		case <-ctx.Done():
			return
		}
		change, joiningConns := h.takeBatch()
		if len(joiningConns)+len(change.GetLeaves()) == 0 {
			continue
		}
		resp, err := h.sendBatch(ctx, change)
		if err != nil {
			if ctx.Err() == nil {
				h.Log.Warn("worker registrations not sent to the queue", "err", err)
			}
			resp = &wire.ChangeWorkersResponse{RetryReason: "the queue is not responding"}
			for _, id := range change.GetLeaves() {
				h.scheduleUnregister(id)
			}
		}
		shouldBackOff := err != nil
		for i, c := range joiningConns {
			v := registrationVerdict{retryReason: resp.GetRetryReason()}
			if i < len(resp.GetVerdicts()) {
				v.code = resp.GetVerdicts()[i]
			}
			if i < len(resp.GetNames()) {
				v.name = resp.GetNames()[i]
			}
			shouldBackOff = c.applyVerdict(v, change.GetSession()) || shouldBackOff
		}
		if shouldBackOff {
			notify.Sleep(ctx, retryInterval)
		}
		h.changesPending.Send() // more may be pending than fit into one request
	}
}

// flushUnregistrations sends the unregistrations that are still pending at shutdown. The end of the session
// would also unregister these workers, but the session lasts until all other requests of the edge have
// finished.
func (h *Hub) flushUnregistrations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeLingerTimeout)
	defer cancel()
	for change, _ := h.takeBatch(); len(change.GetLeaves()) > 0; change, _ = h.takeBatch() {
		if _, err := h.sendBatch(ctx, change); err != nil {
			return
		}
	}
}

// takeBatch removes as many pending changes as fit into one request. joiningConns holds the connection of
// each join in change, in the same order.
func (h *Hub) takeBatch() (change *wire.ChangeWorkersRequest, joiningConns []*conn) {
	change = &wire.ChangeWorkersRequest{}
	var batch []*conn
	h.mu.Lock()
	for id := range h.pendingUnregistrations {
		if len(change.Leaves) < wire.MaxWorkerChanges {
			change.Leaves = append(change.Leaves, id)
			delete(h.pendingUnregistrations, id)
		}
	}
	for c := range h.pendingRegistrations {
		if len(batch) < wire.MaxWorkerChanges {
			batch = append(batch, c)
			delete(h.pendingRegistrations, c)
		}
	}
	h.mu.Unlock()
	size := 0
	for _, c := range batch {
		if size > wire.MaxBatchBytes {
			h.scheduleRegister(c)
		} else if j := c.joinRequest(); j != nil {
			change.Joins, joiningConns, size = append(change.Joins, j), append(joiningConns, c), size+proto.Size(j)
		}
	}
	return change, joiningConns
}

// sendBatch waits until the edge has a session with the queue, and then sends change.
func (h *Hub) sendBatch(ctx context.Context, change *wire.ChangeWorkersRequest) (*wire.ChangeWorkersResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	session, connected := h.Session()
	for ; !connected; session, connected = h.Session() {
		if !notify.Sleep(ctx, retryInterval/10) {
			return nil, errors.New("timed out waiting for a session with the queue")
		}
	}
	address, err := h.PeerAddress(ctx)
	if err != nil {
		return nil, err
	}
	change.Session = session
	for _, j := range change.GetJoins() {
		j.Worker.Edge = address
	}
	return h.Queue.ChangeWorkers(ctx, change)
}

// joinRequest returns the worker's current registration, or nil if the connection is draining or closed.
func (c *conn) joinRequest() *wire.WorkerJoin {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase >= phaseDraining {
		return nil
	}
	return &wire.WorkerJoin{
		Function: c.function,
		Naming:   &wire.WorkerNaming{Environment: c.identity.Environment},
		Worker: &wire.Worker{
			Id:         c.id,
			Function:   c.function.GetName(),
			Silent:     !c.acceptsCallsLocked(kindSync),
			MaxMessage: uint64(c.maxMessageBytes),
		},
	}
}

// functionName returns the name under which the queue has registered the worker's function. With several namespaces, it
// may include one.
func (c *conn) functionName() string {
	if name := c.tableName.Load(); name != nil && *name != "" {
		return *name
	}
	return c.function.GetName()
}

// applyVerdict acts on the queue's verdict. It reports whether the registration was scheduled for a retry.
func (c *conn) applyVerdict(v registrationVerdict, session uint64) (willRetry bool) {
	isRegistered := v.code == wire.WorkerVerdict_WORKER_VERDICT_REGISTERED
	c.mu.Lock()
	isFirstRegistration, phase := c.session == 0, c.phase
	if isRegistered {
		c.session = session
		c.tableName.Store(&v.name)
	}
	c.mu.Unlock()
	switch {
	case phase >= phaseDraining:
		if isRegistered {
			c.hub.scheduleUnregister(c.id)
		}
	case isFirstRegistration:
		c.registrationVerdicts <- v // buffered, and requestVerdict is waiting
	case v.code == wire.WorkerVerdict_WORKER_VERDICT_UNSPECIFIED:
		c.hub.scheduleRegister(c)
		return true
	case v.code == wire.WorkerVerdict_WORKER_VERDICT_WORKLOAD, v.code == wire.WorkerVerdict_WORKER_VERDICT_STORED_CALLS:
		c.hub.putOnStandby(c)
	case !isRegistered:
		// Other workers took the name while this edge had no session. The worker is told so when it
		// reconnects.
		c.startDrain()
	}
	return false
}

// submitResult sends the queue the result of an async call for which no attempt is waiting on this
// connection. It blocks while maxPendingResults results of the worker are in flight.
func (c *conn) submitResult(callID string, status int) {
	id, err := callid.ParseElementID(callID)
	if err != nil {
		return
	}
	h := c.hub
	select {
	case c.resultSemaphore <- struct{}{}:
	case <-h.ctx.Done():
		return
	}
	result := &wire.EndWorkerCallRequest{
		Id:       id[:],
		Function: c.functionName(),
		Status:   uint32(status),
	}
	c.resultSenders.Go(func() {
		defer func() { <-c.resultSemaphore }()
		ctx, cancel := context.WithTimeout(h.ctx, resultTimeout)
		defer cancel()
		for err := h.Queue.EndWorkerCall(ctx, result); err != nil; err = h.Queue.EndWorkerCall(ctx, result) {
			if !notify.Sleep(ctx, retryInterval) {
				h.Log.Warn("worker result not delivered to the queue; the call will be retried",
					"fn", result.GetFunction(), "call", callID, "err", err)
				return
			}
		}
	})
}
