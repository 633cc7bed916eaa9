package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/dataapi"
	"github.com/slimfaas/slimfaas/queue/internal/dispatch"
	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/streamapi"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Submit executes a batch of operations. Invalid ones are refused individually, and the rest are committed in
// one proposal.
func (s *Server) Submit(
	ctx context.Context, r *connect.Request[wire.SubmitRequest],
) (*connect.Response[wire.SubmitResponse], error) {
	ops := r.Msg.GetOps()
	if len(ops) > maxOpsPerSubmit {
		return nil, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("%d operations, more than %d", len(ops), maxOpsPerSubmit))
	}
	role := httpserver.CallerRole(ctx)
	if err := authorizeOps(role, ops); err != nil {
		return nil, err
	}
	// Clients take any results as coming from the leader. If a follower refused operations, for example because its
	// own disk is full, they would keep sending to it.
	if !s.config.Node.IsLeader() {
		return nil, s.NotLeader()
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	batch := submission{
		server:     s,
		role:       role,
		receivedAt: time.Now(),
		results:    make([]*wire.OpResult, len(ops)),
		commands:   make([]raftcmd.Command, 0, len(ops)),
		origins:    make([]commandOrigin, 0, len(ops)),
	}
	defer batch.releaseReservations()
	for i := 0; i < len(ops); {
		n, err := batch.addOp(ctx, ops, i)
		if err != nil {
			return nil, s.toRPCError(err)
		}
		i += n
	}
	batch.refuseOverQuota()
	if len(batch.commands) > 0 {
		results, index, err := s.config.Node.Propose(ctx, batch.commands)
		switch {
		case err == nil:
			batch.setResults(results, index)
		case errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, context.Canceled) ||
			errors.Is(err, context.DeadlineExceeded):
			batch.failProposedOps(wire.Code_CODE_UNKNOWN, "submitted, but not confirmed as committed")
		case errors.Is(err, ErrNotLeader):
			return nil, s.NotLeader()
		default:
			s.config.Log.Warn("proposal refused", "ops", len(batch.commands), "err", err)
			batch.failProposedOps(wire.Code_CODE_UNAVAILABLE, err.Error())
		}
	}
	return connect.NewResponse(&wire.SubmitResponse{Results: batch.results}), nil
}

// submission is the state of one Submit request. Its methods take the index of an operation, and either add a
// command for that operation or store its refusal in results.
type submission struct {
	server                  *Server
	role                    string // the calling program, such as edge or scaler
	receivedAt              time.Time
	results                 []*wire.OpResult // one per operation
	commands                []raftcmd.Command
	origins                 []commandOrigin // one per command
	isRejectionReasonCached bool
	cachedRejectionReason   string // result of Node.CallRejectionReason

	readBarrierDone bool // Node.ReadBarrier has succeeded during this request
	readBytes       int  // of the values that readData has put into results

	cachedStateClockUnixMs int64 // 0 until stateClockUnixMs is called

	messages streamapi.Batch
}

// commandOrigin is the range of operations that a command stems from. An accept, which submits a new call,
// spans several operations if the rest of its payload follows in frames (AcceptFrame operations, each with
// one chunk). It may be accompanied by a grant, the command that starts the call's first attempt; that grant
// has opCount 0.
type commandOrigin struct {
	firstOp, opCount int
	// isCallback is set if the command stems from a function's callback, which reports an attempt's result.
	isCallback bool
	// A reservation holds a concurrency slot for the attempt while the call is being committed.
	reservation *dispatch.Reservation // for a grant, until it is passed to Dispatcher.CompleteReservation
	// dataWrite is set for a write of the /data API, and builds its response.
	dataWrite *dataapi.PreparedWrite
	isPublish bool // the command appends a message to a stream
}

// addOp turns the operation at opIndex into a command or a refusal. It returns how many operations it
// consumed, which is more than 1 for an accept with frames.
func (su *submission) addOp(ctx context.Context, ops []*wire.Op, opIndex int) (consumed int, err error) {
	switch op := ops[opIndex].GetOp().(type) {
	case *wire.Op_Accept, *wire.Op_OrderedAccept:
		accept, _ := ops[opIndex].AcceptAndKey()
		storedName, err := su.server.storedNameForNewCall(ctx, accept.GetFunction(), accept.GetWorkload())
		if err != nil {
			return 0, err
		}
		if len(accept.GetFormHash()) > 0 { // useFormHash must see every committed key
			if err := su.readBarrier(ctx); err != nil {
				return 0, err
			}
		}
		return su.addAccept(storedName, ops, opIndex), nil
	case *wire.Op_AcceptFrame:
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, "frame does not follow its accept")
	case *wire.Op_PutPart:
		su.addPutPart(op.PutPart, opIndex)
	case *wire.Op_DropUpload:
		su.addDropUpload(op.DropUpload, opIndex)
	case *wire.Op_WriteData:
		return 1, su.addDataWrite(ctx, op.WriteData, opIndex)
	case *wire.Op_ReadData:
		return 1, su.readData(ctx, op.ReadData, opIndex)
	case *wire.Op_Publish:
		return 1, su.addPublish(ctx, op.Publish, opIndex)
	case *wire.Op_OrderedPublish:
		return 1, su.addPublish(ctx, op.OrderedPublish, opIndex)
	case *wire.Op_Callback:
		return 1, su.addCallback(ctx, op.Callback, opIndex)
	case *wire.Op_Cancel:
		if id, ok := su.parseID(op.Cancel.GetId(), opIndex, 1); ok {
			su.addCommand(raftcmd.Cancel{ID: id}, commandOrigin{firstOp: opIndex, opCount: 1})
		}
	case *wire.Op_OpenSession:
		o := op.OpenSession
		if o.GetKind() != wire.SessionKind_SESSION_KIND_EDGE && o.GetKind() != wire.SessionKind_SESSION_KIND_SCALER {
			su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, "session needs a kind")
			break
		}
		// The incarnation distinguishes the restarts of a process that keeps its session name.
		if su.checkName("session", o.GetName(), opIndex) && su.checkName("incarnation", o.GetIncarnation(), opIndex) &&
			su.checkLength("address", o.GetAddress(), opIndex) {
			if su.isSessionNameTaken(o) {
				su.refuseOps(opIndex, 1, wire.Code_CODE_CONFLICT, "the name is in use by an active session of another kind: "+
					"give edges and scalers different names with EDGE_NAME and SCALER_NAME, which default to the host name")
				break
			}
			su.addCommand(raftcmd.OpenSession{
				Name:        o.GetName(),
				Incarnation: o.GetIncarnation(),
				Kind:        uint8(o.GetKind()),
				Address:     o.GetAddress(),
			}, commandOrigin{firstOp: opIndex, opCount: 1})
		}
	case *wire.Op_CloseSession:
		if !su.ownsSession(op.CloseSession) {
			su.refuseOps(opIndex, 1, wire.Code_CODE_NOT_FOUND,
				"session not found: only the caller that opened a session can close it, with the same incarnation")
			break
		}
		su.addCommand(raftcmd.EndSession{Session: op.CloseSession.GetSession()}, commandOrigin{firstOp: opIndex, opCount: 1})
	case *wire.Op_AcquireLock:
		return 1, su.addAcquireLock(ctx, op.AcquireLock, opIndex)
	case *wire.Op_ReleaseLock:
		if su.checkName("lock", op.ReleaseLock.GetLock(), opIndex) {
			su.addCommand(raftcmd.ReleaseLock{Lock: op.ReleaseLock.GetLock(), Session: op.ReleaseLock.GetSession()},
				commandOrigin{firstOp: opIndex, opCount: 1})
		}
	case *wire.Op_RecordActivity:
		su.addActivity(op.RecordActivity, opIndex)
	case *wire.Op_SetScale:
		su.addScaleOverride(op.SetScale, opIndex)
	default:
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, wire.DetailUnknownOp)
	}
	return 1, nil
}

func (su *submission) addCommand(c raftcmd.Command, o commandOrigin) {
	su.commands = append(su.commands, c)
	su.origins = append(su.origins, o)
}

// refuseOps sets the result of count operations, starting at opIndex, to the given failure.
func (su *submission) refuseOps(opIndex, count int, code wire.Code, detail string) {
	for j := range count {
		su.results[opIndex+j] = &wire.OpResult{Code: code, Detail: detail}
	}
}

// parseID converts raw to a call ID. If it is malformed, parseID refuses count operations, starting at
// opIndex.
func (su *submission) parseID(raw []byte, opIndex, count int) (id raftcmd.ID, ok bool) {
	if len(raw) != len(id) {
		su.refuseOps(opIndex, count, wire.Code_CODE_INVALID, fmt.Sprintf("id has %d bytes, want %d", len(raw), len(id)))
		return id, false
	}
	return raftcmd.ID(raw), true
}

// checkName reports whether value is a valid name, and refuses the operation if not.
func (su *submission) checkName(fieldName, value string, opIndex int) bool {
	if value == "" {
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID, fieldName+" is empty")
		return false
	}
	return su.checkLength(fieldName, value, opIndex)
}

// checkLength reports whether value is at most maxNameBytes long, and refuses the operation if not.
func (su *submission) checkLength(fieldName, value string, opIndex int) bool {
	if len(value) > maxNameBytes {
		su.refuseOps(opIndex, 1, wire.Code_CODE_INVALID,
			fmt.Sprintf("%s has %d bytes, at most %d are allowed", fieldName, len(value), maxNameBytes))
		return false
	}
	return true
}

// addAccept adds an accept (a new call) together with the frames that follow it, and returns the number of
// operations consumed. storedName is the function name under which the call is stored.
func (su *submission) addAccept(storedName string, ops []*wire.Op, opIndex int) (consumed int) {
	a, orderingKey := ops[opIndex].AcceptAndKey()
	consumed = 1
	for opIndex+consumed < len(ops) && bytes.Equal(ops[opIndex+consumed].GetAcceptFrame().GetId(), a.GetId()) &&
		ops[opIndex+consumed].GetAcceptFrame() != nil {
		consumed++
	}
	id, ok := su.parseID(a.GetId(), opIndex, consumed)
	if !ok {
		return consumed
	}
	refuse := func(code wire.Code, detail string) int {
		su.refuseOps(opIndex, consumed, code, detail)
		return consumed
	}
	switch {
	case a.GetFunction() == "":
		return refuse(wire.Code_CODE_INVALID, "function is empty")
	case len(a.GetFunction()) > maxNameBytes:
		return refuse(wire.Code_CODE_INVALID,
			fmt.Sprintf("function has %d bytes, at most %d are allowed", len(a.GetFunction()), maxNameBytes))
	case storedName == "" || len(storedName) > maxStoredNameBytes:
		return refuse(wire.Code_CODE_INVALID, "workload is not of the form name.namespace")
	case len(a.GetAttributes()) > raftcmd.MaxAttributesBytes:
		return refuse(wire.Code_CODE_INVALID, "attributes are too large")
	case su.refuseIfDiskFull(id, opIndex, consumed):
		return consumed
	case max(a.GetSize(), uint64(len(a.GetPayload()))) > wire.MaxPayload:
		return refuse(wire.Code_CODE_TOO_LARGE, fmt.Sprintf("payload has %d bytes, at most %d are allowed",
			max(a.GetSize(), uint64(len(a.GetPayload()))), wire.MaxPayload))
	}
	if code, reason := su.server.checkNameOwner(a, id, storedName); reason != "" {
		return refuse(code, reason)
	}
	options, invalidReason := su.acceptOptions(a)
	if invalidReason != "" {
		return refuse(wire.Code_CODE_INVALID, invalidReason)
	}
	payload := a.GetPayload()
	if consumed > 1 {
		payload = make([]byte, 0, a.GetSize())
		payload = append(payload, a.GetPayload()...)
		for _, op := range ops[opIndex+1 : opIndex+consumed] {
			f := op.GetAcceptFrame()
			if f.GetOffset() != uint64(len(payload)) || uint64(len(payload)+len(f.GetData())) > a.GetSize() {
				return refuse(wire.Code_CODE_INVALID, "frames do not add up to the payload")
			}
			payload = append(payload, f.GetData()...)
		}
	}
	if a.GetSize() != 0 && a.GetSize() != uint64(len(payload)) {
		return refuse(wire.Code_CODE_INVALID,
			fmt.Sprintf("payload is declared as %d bytes but has %d", a.GetSize(), len(payload)))
	}
	// A large request body is not in the payload. It was uploaded beforehand, in parts (see addPutPart).
	body := raftcmd.Body{Parts: a.GetParts(), Size: a.GetBodySize(), Checksum: a.GetBodySum()}
	if (body.Parts == 0) != (body.Size == 0) || (body.Parts == 0 && body.Checksum != 0) {
		return refuse(wire.Code_CODE_INVALID, "the body's part count does not match its size")
	}
	accept := raftcmd.Accept{
		ID:            id,
		Function:      storedName,
		Payload:       payload,
		AcceptOptions: options,
		Body:          body,
		OrderingKey:   orderingKey,
		External:      a.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE,
		Attributes:    string(a.GetAttributes()),
	}
	if options.Key != "" {
		copy(accept.Caller[:], a.GetCaller())
	}
	if len(a.GetFormHash()) == len(accept.RequestHash) {
		su.useFormHash(&accept, raftcmd.Hash(a.GetFormHash()))
	}
	su.addCommand(accept, commandOrigin{firstOp: opIndex, opCount: consumed})
	// RunSession is the session ID of the submitting edge if that edge offers to make the first attempt itself, and 0
	// otherwise.
	if a.GetRunSession() != 0 && options.NotBeforeUnixMs == 0 && body.Parts == 0 &&
		!su.isKeyHeld(storedName, orderingKey) {
		if reservation := su.server.config.Dispatcher.TryReserveDirectGrant(id, storedName,
			a.GetRunSession()); reservation != nil {
			su.addCommand(reservation.GrantCommand(), commandOrigin{firstOp: opIndex, reservation: reservation})
		}
	}
	return consumed
}

// useFormHash replaces the hash of a form upload's bytes with one that leaves out its boundary, unless an older release
// has stored the key with the former. The leader decides this, so that nodes of both releases apply the same command.
func (su *submission) useFormHash(accept *raftcmd.Accept, formHash raftcmd.Hash) {
	su.server.config.Node.View(func(m *fsm.Machine) {
		if !m.RepeatsRequest(*accept) {
			accept.RequestHash = formHash
		}
	})
}

// releaseReservations releases the slots of grants that were not proposed, or whose outcome is unknown.
func (su *submission) releaseReservations() {
	for i := range su.origins {
		su.releaseReservation(&su.origins[i])
	}
}

func (su *submission) releaseReservation(o *commandOrigin) {
	if o.reservation != nil {
		// nil means that the grant has no known result.
		su.server.config.Dispatcher.CompleteReservation(o.reservation, nil)
		o.reservation = nil
	}
}

// acceptOptions validates the caller's options and converts durations to times on this leader's clock.
// invalidReason is empty on success.
func (su *submission) acceptOptions(a *wire.Accept) (options raftcmd.AcceptOptions, invalidReason string) {
	for _, option := range []struct {
		fieldName string
		ms        uint64
		limit     time.Duration
	}{
		{"delay", a.GetDelayMs(), wire.MaxDelay}, {"max age", a.GetMaxAgeMs(), wire.MaxAge},
		{"keep result", a.GetKeepResultMs(), wire.MaxResultRetention},
	} {
		if option.ms > uint64(option.limit.Milliseconds()) {
			return options, fmt.Sprintf("%s is %d ms, at most %s is allowed", option.fieldName, option.ms, option.limit)
		}
	}
	now := su.receivedAt.UnixMilli()
	if ms := a.GetDelayMs(); ms > 0 {
		options.NotBeforeUnixMs = su.stateClockUnixMs() + int64(ms)
	}
	if ms := a.GetMaxAgeMs(); ms > 0 {
		options.ExpireUnixMs = now + int64(ms)
	}
	options.ResponseRetentionMs = a.GetKeepResultMs()
	key := a.GetIdempotencyKey()
	switch {
	case key == "":
		return options, ""
	case len(key) > wire.MaxIdempotencyKey:
		return options, fmt.Sprintf("idempotency key has %d bytes, at most %d are allowed", len(key), wire.MaxIdempotencyKey)
	case len(a.GetRequestHash()) != len(options.RequestHash):
		return options, fmt.Sprintf("request hash has %d bytes, want %d", len(a.GetRequestHash()), len(options.RequestHash))
	}
	options.Key, options.RequestHash = su.server.storedKeyOfCall(a), raftcmd.Hash(a.GetRequestHash())
	options.KeyExpiresUnixMs = su.stateClockUnixMs() + wire.IdempotencyWindow.Milliseconds()
	options.MaxKeys = su.server.config.MaxIdempotencyKeys
	return options, ""
}

// stateClockUnixMs returns the current time for computing delays and the expiry of idempotency keys: the
// later of the wall clock and the state machine's clock, against which these times will be compared. The
// state machine's clock follows the timestamps in the Raft log. It can therefore be ahead, if a previous
// leader's wall clock was, until the current leader corrects it.
func (su *submission) stateClockUnixMs() int64 {
	if su.cachedStateClockUnixMs == 0 {
		su.server.config.Node.View(func(m *fsm.Machine) {
			su.cachedStateClockUnixMs = max(m.NowUnixMs(), su.receivedAt.UnixMilli())
		})
	}
	return su.cachedStateClockUnixMs
}

// refuseIfDiskFull refuses an accept while the disk is nearly full, and reports whether it did. A call that
// is already stored passes, so that its retry is still confirmed.
func (su *submission) refuseIfDiskFull(id raftcmd.ID, opIndex, count int) bool {
	if !su.isRejectionReasonCached { // once per batch, because it checks the disks of all members
		su.isRejectionReasonCached, su.cachedRejectionReason = true, su.server.config.Node.CallRejectionReason()
	}
	detail := su.cachedRejectionReason
	if detail == "" {
		return false
	}
	isStored := false
	su.server.config.Node.View(func(m *fsm.Machine) { _, isStored = m.Call(id) })
	if isStored {
		return false
	}
	su.refuseOps(opIndex, count, wire.Code_CODE_FULL, detail)
	for j := range count {
		su.results[opIndex+j].Reason = wire.Reason_REASON_DISK
	}
	return true
}

// addCallback adds the command that records a callback. This node's state may be stale, so if it finds no attempt,
// addCallback waits for a read barrier and looks again.
func (su *submission) addCallback(ctx context.Context, c *wire.Callback, opIndex int) error {
	id, ok := su.parseID(c.GetId(), opIndex, 1)
	if !ok {
		return nil
	}
	decide := func() (raftcmd.Command, error) {
		storedName := su.server.resolveStoredName(c.GetFunction())
		return su.server.config.Dispatcher.PrepareReport(dispatch.CallbackReport(id, storedName, c.GetSuccess()))
	}
	command, err := decide()
	if errors.Is(err, dispatch.ErrNoAttempt) {
		if err := su.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		command, err = decide()
	}
	switch {
	case errors.Is(err, dispatch.ErrNotLeading):
		return ErrNotLeader
	case errors.Is(err, dispatch.ErrNoAttempt):
		su.refuseOps(opIndex, 1, wire.Code_CODE_NOT_FOUND, err.Error())
	case err != nil:
		su.refuseOps(opIndex, 1, wire.Code_CODE_UNAVAILABLE, err.Error())
	case command == nil:
		su.results[opIndex] = &wire.OpResult{Code: wire.Code_CODE_OK}
		return su.server.config.Node.ReadBarrier(ctx) // a deposed leader must not keep the callback
	default:
		su.addCommand(command, commandOrigin{firstOp: opIndex, opCount: 1, isCallback: true})
	}
	return nil
}

// addActivity adds the command that records when functions were last active.
func (su *submission) addActivity(a *wire.RecordActivity, opIndex int) {
	list := make([]raftcmd.Activity, 0, len(a.GetActivities()))
	for _, activity := range a.GetActivities() {
		if !su.checkName("function", activity.GetFunction(), opIndex) {
			return
		}
		// The cap of ten years keeps the conversion to a Duration from overflowing.
		age := time.Duration(min(activity.GetAgeMs(), uint64(10*365*24*time.Hour/time.Millisecond))) * time.Millisecond
		list = append(list, raftcmd.Activity{Function: activity.GetFunction(), AtUnixMs: su.receivedAt.Add(-age).UnixMilli()})
	}
	su.addCommand(raftcmd.RecordActivity{Activities: list}, commandOrigin{firstOp: opIndex, opCount: 1})
}

// addScaleOverride adds the command that overrides a function's replica count for o.ForMs milliseconds, but
// at most ten years.
func (su *submission) addScaleOverride(o *wire.SetScale, opIndex int) {
	if !su.checkName("function", o.GetFunction(), opIndex) {
		return
	}
	duration := time.Duration(min(o.GetForMs(), uint64(10*365*24*time.Hour/time.Millisecond))) * time.Millisecond
	su.addCommand(raftcmd.SetOverride{
		Function:    o.GetFunction(),
		Replicas:    o.GetReplicas(),
		UntilUnixMs: su.receivedAt.Add(duration).UnixMilli(),
	}, commandOrigin{firstOp: opIndex, opCount: 1})
}

// setResults maps the results of the committed commands back to their operations.
func (su *submission) setResults(results []fsm.Result, index uint64) {
	opResults := make([]wire.OpResult, len(su.origins)) // one allocation for all results
	for i, o := range su.origins {
		if o.reservation != nil {
			su.origins[i].reservation = nil
			// The Run field carries the grant, which assigns the first attempt to the submitting edge.
			su.results[o.firstOp].Run = su.server.config.Dispatcher.CompleteReservation(o.reservation, &results[i])
			continue
		}
		r := &opResults[i]
		r.Code, r.Detail, r.Repeated = toWireCode(results[i].Code), results[i].Detail, results[i].IsDuplicate
		if r.GetCode() == wire.Code_CODE_OK {
			r.Index = index
		} else {
			reached := su.server.recordRefusal(su.commands[i], results[i], su.receivedAt)
			r.Limit = reached.limit
			r.Reason = reached.quota
		}
		// For a new session or lock, Index carries the session ID or the fencing token instead of the log
		// index.
		if results[i].IssuedID != 0 {
			r.Index = results[i].IssuedID
		}
		// The idempotency key matched an earlier call, so return that call's ID.
		if a, ok := su.commands[i].(raftcmd.Accept); ok && results[i].IsDuplicate && results[i].ID != a.ID {
			id := results[i].ID
			r.Id = id[:]
		}
		if o.dataWrite != nil {
			r.Detail, r.Data = "", o.dataWrite.Response(results[i])
		}
		if o.isPublish {
			streamapi.SetResult(r, results[i])
		}
		if o.isCallback && r.GetCode() == wire.Code_CODE_STALE {
			r.Code, r.Detail = wire.Code_CODE_NOT_FOUND, dispatch.ErrNoAttempt.Error()
		}
		for j := range o.opCount {
			su.results[o.firstOp+j] = r
		}
	}
}

// failProposedOps sets the result of every operation that has a command in the batch to the given failure.
func (su *submission) failProposedOps(c wire.Code, detail string) {
	for _, o := range su.origins {
		su.refuseOps(o.firstOp, o.opCount, c, detail)
	}
}

func toWireCode(c fsm.Code) wire.Code {
	switch c {
	case fsm.OK:
		return wire.Code_CODE_OK
	case fsm.NotFound:
		return wire.Code_CODE_NOT_FOUND
	case fsm.Conflict:
		return wire.Code_CODE_CONFLICT
	case fsm.Stale:
		return wire.Code_CODE_STALE
	case fsm.Invalid:
		return wire.Code_CODE_INVALID
	case fsm.Full:
		return wire.Code_CODE_FULL
	default:
		return wire.Code_CODE_INTERNAL
	}
}
