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
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Submit executes a batch of operations. Invalid ones are refused individually, and the rest are committed in
// one proposal.
func (s *Server) Submit(
	ctx context.Context, r *connect.Request[wire.SubmitRequest],
) (*connect.Response[wire.SubmitResponse], error) {
	ops := r.Msg.GetOps()
	if len(ops) > maxOps {
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("%d operations, more than %d", len(ops), maxOps))
	}
	role := serve.Role(ctx)
	if err := authorizeOps(role, ops); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	b := submission{
		server: s, role: role, now: time.Now(), results: make([]*wire.OpResult, len(ops)),
		commands: make([]raftcmd.Command, 0, len(ops)), origins: make([]commandOrigin, 0, len(ops)),
	}
	defer b.releaseReservations()
	for i := 0; i < len(ops); {
		n, err := b.addOp(ctx, ops, i)
		if err != nil {
			return nil, s.toRPCError(err)
		}
		i += n
	}
	b.refuseOverQuota()
	if len(b.commands) > 0 {
		results, index, err := s.config.Node.Propose(ctx, b.commands)
		switch {
		case err == nil:
			b.setResults(results, index)
		case errors.Is(err, ErrUnknown) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
			b.failProposed(wire.Code_CODE_UNKNOWN, "handed over, and not known to be committed")
		case errors.Is(err, ErrNotLeader):
			return nil, s.NotLeader()
		default:
			s.config.Log.Warn("proposal refused", "ops", len(b.commands), "err", err)
			b.failProposed(wire.Code_CODE_UNAVAILABLE, err.Error())
		}
	}
	return connect.NewResponse(&wire.SubmitResponse{Results: b.results}), nil
}

// submission is the state of one Submit request. Its methods take the index i of an operation, and either add
// a command for it or store its refusal in results.
type submission struct {
	server      *Server
	role        string // the client's role
	now         time.Time
	results     []*wire.OpResult // one per operation
	commands    []raftcmd.Command
	origins     []commandOrigin // one per command
	diskChecked bool            // diskRefusal is set
	diskRefusal string          // caches Node.Refusal

	barrierDone bool // a read barrier has confirmed the leadership

	stateUnixMs    int64 // caches stateTime
	logFullChecked bool  // cachedLogFull is set
	cachedLogFull  string
}

// commandOrigin is the range of operations that a command stems from. An accept and its frames are several
// operations; the grant that accompanies an accept has count 0.
type commandOrigin struct {
	first, count int
	isCallback   bool
	reservation  *dispatch.Reservation // for a grant, until it is settled
	write        *dataapi.Write
}

// addOp turns the operation at i into a command or a refusal. It returns how many operations it consumed,
// which is more than 1 for an accept with frames.
func (su *submission) addOp(ctx context.Context, ops []*wire.Op, i int) (n int, err error) {
	switch op := ops[i].GetOp().(type) {
	case *wire.Op_Accept:
		stored, err := su.server.storedName(ctx, op.Accept.GetFunction(), op.Accept.GetWorkload())
		if err != nil {
			return 0, err
		}
		return su.addAccept(op.Accept, stored, ops, i), nil
	case *wire.Op_AcceptFrame:
		su.refuseOps(i, 1, wire.Code_CODE_INVALID, "frame does not follow its accept")
	case *wire.Op_PutPart:
		su.putPart(op.PutPart, i)
	case *wire.Op_DropUpload:
		su.dropUpload(op.DropUpload, i)
	case *wire.Op_WriteData:
		return 1, su.writeData(ctx, op.WriteData, i)
	case *wire.Op_Callback:
		return 1, su.addCallback(ctx, op.Callback, i)
	case *wire.Op_Cancel:
		if id, ok := su.parseID(op.Cancel.GetId(), i, 1); ok {
			su.addCommand(raftcmd.Cancel{ID: id}, commandOrigin{first: i, count: 1})
		}
	case *wire.Op_OpenSession:
		o := op.OpenSession
		if o.GetKind() != wire.SessionKind_SESSION_KIND_EDGE && o.GetKind() != wire.SessionKind_SESSION_KIND_SCALER {
			su.refuseOps(i, 1, wire.Code_CODE_INVALID, "session needs a kind")
			break
		}
		if su.checkName("session", o.GetName(), i) && su.checkName("incarnation", o.GetIncarnation(), i) &&
			su.checkLength("address", o.GetAddress(), i) {
			if su.isSessionNameTaken(o) {
				su.refuseOps(i, 1, wire.Code_CODE_CONFLICT, "the name is that of a live session of another kind")
				break
			}
			su.addCommand(raftcmd.OpenSession{
				Name: o.GetName(), Incarnation: o.GetIncarnation(), Kind: uint8(o.GetKind()), Address: o.GetAddress(),
			}, commandOrigin{first: i, count: 1})
		}
	case *wire.Op_CloseSession:
		if !su.ownsSession(op.CloseSession) {
			su.refuseOps(i, 1, wire.Code_CODE_NOT_FOUND,
				"the caller has no such session: a session is closed by who opened it, with its incarnation")
			break
		}
		su.addCommand(raftcmd.EndSession{Session: op.CloseSession.GetSession()}, commandOrigin{first: i, count: 1})
	case *wire.Op_AcquireLock:
		return 1, su.acquireLock(ctx, op.AcquireLock, i)
	case *wire.Op_ReleaseLock:
		if su.checkName("lock", op.ReleaseLock.GetLock(), i) {
			su.addCommand(raftcmd.ReleaseLock{Lock: op.ReleaseLock.GetLock(), Session: op.ReleaseLock.GetSession()},
				commandOrigin{first: i, count: 1})
		}
	case *wire.Op_RecordActivity:
		su.addActivity(op.RecordActivity, i)
	case *wire.Op_SetScale:
		su.addScaleOverride(op.SetScale, i)
	default:
		su.refuseOps(i, 1, wire.Code_CODE_INVALID, "operation is empty, or not known to this node")
	}
	return 1, nil
}

func (su *submission) addCommand(c raftcmd.Command, o commandOrigin) {
	su.commands = append(su.commands, c)
	su.origins = append(su.origins, o)
}

func (su *submission) refuseOps(i, count int, code wire.Code, detail string) {
	for j := range count {
		su.results[i+j] = &wire.OpResult{Code: code, Detail: detail}
	}
}

// parseID converts raw to a call ID. If it is malformed, parseID refuses count operations from i on.
func (su *submission) parseID(raw []byte, i, count int) (id raftcmd.ID, ok bool) {
	if len(raw) != len(id) {
		su.refuseOps(i, count, wire.Code_CODE_INVALID, fmt.Sprintf("id has %d bytes, want %d", len(raw), len(id)))
		return id, false
	}
	return raftcmd.ID(raw), true
}

// checkName reports whether value is a valid name, and refuses operation i if not.
func (su *submission) checkName(what, value string, i int) bool {
	if value == "" {
		su.refuseOps(i, 1, wire.Code_CODE_INVALID, what+" is empty")
		return false
	}
	return su.checkLength(what, value, i)
}

// checkLength reports whether value is at most maxName bytes long, and refuses operation i if not.
func (su *submission) checkLength(what, value string, i int) bool {
	if len(value) > maxName {
		su.refuseOps(i, 1, wire.Code_CODE_INVALID,
			fmt.Sprintf("%s has %d bytes, at most %d are allowed", what, len(value), maxName))
		return false
	}
	return true
}

// addAccept adds an accept together with the frames that follow it, and returns the number of operations
// consumed. stored is the function name under which the call is stored.
func (su *submission) addAccept(a *wire.Accept, stored string, ops []*wire.Op, i int) (n int) {
	n = 1
	for i+n < len(ops) && bytes.Equal(ops[i+n].GetAcceptFrame().GetId(), a.GetId()) && ops[i+n].GetAcceptFrame() != nil {
		n++
	}
	id, ok := su.parseID(a.GetId(), i, n)
	if !ok {
		return n
	}
	refuse := func(code wire.Code, detail string) int {
		su.refuseOps(i, n, code, detail)
		return n
	}
	switch {
	case a.GetFunction() == "":
		return refuse(wire.Code_CODE_INVALID, "function is empty")
	case len(a.GetFunction()) > maxName:
		return refuse(wire.Code_CODE_INVALID,
			fmt.Sprintf("function has %d bytes, at most %d are allowed", len(a.GetFunction()), maxName))
	case stored == "" || len(stored) > maxStoredName:
		return refuse(wire.Code_CODE_INVALID, "workload is not of the form name.namespace")
	case su.refuseIfDiskFull(id, i, n):
		return n
	case max(a.GetSize(), uint64(len(a.GetPayload()))) > wire.MaxPayload:
		return refuse(wire.Code_CODE_TOO_LARGE, fmt.Sprintf("payload has %d bytes, at most %d are allowed",
			max(a.GetSize(), uint64(len(a.GetPayload()))), wire.MaxPayload))
	}
	options, invalid := su.acceptOptions(a)
	if invalid != "" {
		return refuse(wire.Code_CODE_INVALID, invalid)
	}
	payload := a.GetPayload()
	if n > 1 {
		payload = make([]byte, 0, a.GetSize())
		payload = append(payload, a.GetPayload()...)
		for _, op := range ops[i+1 : i+n] {
			f := op.GetAcceptFrame()
			if f.GetOffset() != uint64(len(payload)) || uint64(len(payload)+len(f.GetData())) > a.GetSize() {
				return refuse(wire.Code_CODE_INVALID, "frames do not add up to the payload")
			}
			payload = append(payload, f.GetData()...)
		}
	}
	if a.GetSize() != 0 && a.GetSize() != uint64(len(payload)) {
		return refuse(wire.Code_CODE_INVALID,
			fmt.Sprintf("payload is announced with %d bytes and has %d", a.GetSize(), len(payload)))
	}
	body := raftcmd.Body{Parts: a.GetParts(), Size: a.GetBodySize(), Checksum: a.GetBodySum()}
	if (body.Parts == 0) != (body.Size == 0) || body.Parts == 0 && body.Checksum != 0 {
		return refuse(wire.Code_CODE_INVALID, "parts and size of the body do not go together")
	}
	accept := raftcmd.Accept{ID: id, Function: stored, Payload: payload, AcceptOptions: options, Body: body}
	if su.server.config.Node.Encoding() >= raftcmd.VersionCallers {
		accept.External = a.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE
		if options.Key != "" {
			copy(accept.Caller[:], a.GetCaller())
		}
	}
	su.addCommand(accept, commandOrigin{first: i, count: n})
	if a.GetRunSession() != 0 && options.NotBeforeUnixMs == 0 && body.Parts == 0 {
		if reservation := su.server.config.Dispatcher.Reserve(id, stored, a.GetRunSession()); reservation != nil {
			su.addCommand(reservation.Grant(), commandOrigin{first: i, reservation: reservation})
		}
	}
	return n
}

// releaseReservations releases the slots of grants that were not proposed, or whose outcome is unknown.
func (su *submission) releaseReservations() {
	for i := range su.origins {
		su.releaseReservation(&su.origins[i])
	}
}

func (su *submission) releaseReservation(o *commandOrigin) {
	if o.reservation != nil {
		su.server.config.Dispatcher.Settle(o.reservation, nil)
		o.reservation = nil
	}
}

// acceptOptions validates the caller's options and converts durations to times on this leader's clock.
// invalid is empty on success, and otherwise the reason.
func (su *submission) acceptOptions(a *wire.Accept) (o raftcmd.AcceptOptions, invalid string) {
	for _, x := range []struct {
		what  string
		ms    uint64
		limit time.Duration
	}{
		{"delay", a.GetDelayMs(), wire.MaxDelay}, {"max age", a.GetMaxAgeMs(), wire.MaxAge},
		{"keep result", a.GetKeepResultMs(), wire.MaxKeepResult},
	} {
		if x.ms > uint64(x.limit.Milliseconds()) {
			return o, fmt.Sprintf("%s is %d ms, at most %s is allowed", x.what, x.ms, x.limit)
		}
	}
	now := su.now.UnixMilli()
	if ms := a.GetDelayMs(); ms > 0 {
		o.NotBeforeUnixMs = su.stateTime() + int64(ms)
	}
	if ms := a.GetMaxAgeMs(); ms > 0 {
		o.ExpireUnixMs = now + int64(ms)
	}
	o.KeepResultMs = a.GetKeepResultMs()
	key := a.GetIdempotencyKey()
	switch {
	case key == "":
		return o, ""
	case len(key) > wire.MaxIdempotencyKey:
		return o, fmt.Sprintf("idempotency key has %d bytes, at most %d are allowed", len(key), wire.MaxIdempotencyKey)
	case len(a.GetRequestHash()) != len(o.RequestHash):
		return o, fmt.Sprintf("request hash has %d bytes, want %d", len(a.GetRequestHash()), len(o.RequestHash))
	}
	o.Key, o.RequestHash = key, raftcmd.Hash(a.GetRequestHash())
	o.KeyUntilUnixMs, o.MaxKeys = su.stateTime()+wire.IdempotencyWindow.Milliseconds(), su.server.config.MaxKeys
	return o, ""
}

// stateTime returns the time, in Unix milliseconds, against which the state machine will compare delays and
// idempotency keys. It is later than the wall clock if a previous leader's clock was ahead, until the state's
// clock is rewound.
func (su *submission) stateTime() int64 {
	if su.stateUnixMs == 0 {
		su.server.config.Node.View(func(m *fsm.Machine) { su.stateUnixMs = max(m.Now(), su.now.UnixMilli()) })
	}
	return su.stateUnixMs
}

// refuseIfDiskFull refuses an accept while the disk is nearly full, and reports whether it did. A call that
// is already stored passes, so that its retry is still confirmed.
func (su *submission) refuseIfDiskFull(id raftcmd.ID, i, count int) bool {
	if !su.diskChecked { // once per batch, because it checks the disks of all members
		su.diskChecked, su.diskRefusal = true, su.server.config.Node.Refusal()
	}
	detail := su.diskRefusal
	if detail == "" {
		return false
	}
	known := false
	su.server.config.Node.View(func(m *fsm.Machine) { _, known = m.Call(id) })
	if known {
		return false
	}
	su.refuseOps(i, count, wire.Code_CODE_FULL, detail)
	for j := range count {
		su.results[i+j].Reason = wire.Reason_REASON_DISK
	}
	return true
}

// addCallback adds the command that finishes the attempt a callback refers to. Before it reports that there
// is no such attempt, it confirms the leadership with a read barrier.
func (su *submission) addCallback(ctx context.Context, c *wire.Callback, i int) error {
	id, ok := su.parseID(c.GetId(), i, 1)
	if !ok {
		return nil
	}
	dispatcher, stored := su.server.config.Dispatcher, su.server.resolveStoredName(c.GetFunction())
	f, found, err := dispatcher.Callback(id, stored, c.GetSuccess())
	if err == nil && !found {
		if err := su.server.config.Node.ReadBarrier(ctx); err != nil {
			return err
		}
		f, found, err = dispatcher.Callback(id, su.server.resolveStoredName(c.GetFunction()), c.GetSuccess())
	}
	if err != nil {
		return ErrNotLeader
	}
	if !found {
		su.refuseOps(i, 1, wire.Code_CODE_NOT_FOUND, noAttemptDetail)
		return nil
	}
	su.addCommand(f, commandOrigin{first: i, count: 1, isCallback: true})
	return nil
}

const noAttemptDetail = "no try of this call of this function is under way"

func (su *submission) addActivity(a *wire.RecordActivity, i int) {
	list := make([]raftcmd.Activity, 0, len(a.GetActivities()))
	for _, x := range a.GetActivities() {
		if !su.checkName("function", x.GetFunction(), i) {
			return
		}
		age := time.Duration(min(x.GetAgeMs(), uint64(10*365*24*time.Hour/time.Millisecond))) * time.Millisecond
		list = append(list, raftcmd.Activity{Function: x.GetFunction(), AtUnixMs: su.now.Add(-age).UnixMilli()})
	}
	su.addCommand(raftcmd.RecordActivity{Activities: list}, commandOrigin{first: i, count: 1})
}

func (su *submission) addScaleOverride(o *wire.SetScale, i int) {
	if !su.checkName("function", o.GetFunction(), i) {
		return
	}
	length := time.Duration(min(o.GetForMs(), uint64(10*365*24*time.Hour/time.Millisecond))) * time.Millisecond
	su.addCommand(raftcmd.SetOverride{
		Function: o.GetFunction(), Replicas: o.GetReplicas(), UntilUnixMs: su.now.Add(length).UnixMilli(),
	}, commandOrigin{first: i, count: 1})
}

// setResults maps the results of the committed commands back to their operations.
func (su *submission) setResults(results []fsm.Result, index uint64) {
	slab := make([]wire.OpResult, len(su.origins)) // one allocation for all results
	for i, o := range su.origins {
		if o.reservation != nil {
			su.origins[i].reservation = nil
			su.results[o.first].Run = su.server.config.Dispatcher.Settle(o.reservation, &results[i])
			continue
		}
		r := &slab[i]
		r.Code, r.Detail, r.Repeated = toWireCode(results[i].Code), results[i].Detail, results[i].Repeated
		if r.GetCode() == wire.Code_CODE_OK {
			r.Index = index
		}
		if results[i].Index != 0 {
			r.Index = results[i].Index
		}
		if a, ok := su.commands[i].(raftcmd.Accept); ok && results[i].Repeated && results[i].ID != a.ID {
			id := results[i].ID
			r.Id = id[:]
		}
		if o.write != nil {
			r.Detail, r.Data = "", o.write.Response(results[i])
		}
		if o.isCallback && r.GetCode() == wire.Code_CODE_STALE {
			r.Code, r.Detail = wire.Code_CODE_NOT_FOUND, noAttemptDetail
		}
		for j := range o.count {
			su.results[o.first+j] = r
		}
	}
}

func (su *submission) failProposed(c wire.Code, detail string) {
	for _, o := range su.origins {
		su.refuseOps(o.first, o.count, c, detail)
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
