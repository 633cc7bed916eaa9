package dataapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxSuggestedRetryDelay decides the response to a write that does not fit. If an item expires within this
// time, the caller is told to retry; otherwise the write is refused permanently.
const maxSuggestedRetryDelay = time.Minute

// PreparedWrite is a validated write of the /data API. Propose its Command to Raft, and pass the result to
// Response.
type PreparedWrite struct {
	Command                          raftcmd.Command
	request                          *dataRequest
	contentBytes, storeCapacityBytes uint64
}

// PrepareWrite validates a write. It returns either the PreparedWrite or the response that refuses it. readBarrier
// is the only source of errors. Like Node.ReadBarrier, it must wait until the local state is up to date, and
// fail on a follower.
func (s *Service) PrepareWrite(
	req *wire.DataRequest, readBarrier func() error,
) (*PreparedWrite, *wire.DataResponse, error) {
	r := s.newRequest(req)
	w, err := r.prepareWrite(readBarrier)
	if err != nil {
		refusal, err := r.buildResponse(err)
		return nil, refusal, err
	}
	return w, nil, nil
}

func (r *dataRequest) prepareWrite(readBarrier func() error) (*PreparedWrite, error) {
	if err := r.checkTable(); err != nil {
		return nil, err
	}
	s, nowUnixMs := r.service, time.Now().UnixMilli()
	write, err := r.parseWrite(nowUnixMs)
	if err != nil {
		return nil, err
	}
	// A file is stored with the request's Content-Encoding.
	if err := r.addEncoding(write); err != nil {
		return nil, err
	}
	sequenceFloor := s.uncommittedSequenceFloor()
	prepared := &PreparedWrite{request: r, contentBytes: max(uint64(len(write.GetBody())), write.GetUpload().GetSize())}
	_, hasBody := write.GetChange().(*wire.DataWrite_Body)
	fits := func() (fits bool) {
		s.viewState(func(state *datafsm.State) {
			prepared.storeCapacityBytes = s.capacityBytes(state.UsedBytes())
			// Only dry runs and writes that carry their body in the command are checked here. All
			// others, such as files uploaded earlier in parts, are left to the state machine.
			fits = (!hasBody && !r.GetDryRun()) || state.FitsQuota(write, prepared.contentBytes, prepared.storeCapacityBytes)
		})
		return fits
	}
	if !fits() { // keep a body that does not fit out of the Raft log
		if err := readBarrier(); err != nil {
			return nil, err
		}
		if !fits() {
			return nil, s.storeFullError(prepared.contentBytes, prepared.storeCapacityBytes)
		}
	}
	prepared.Command, err = toRaftCommand(&wire.DataCommand{
		NowUnixMs:     nowUnixMs,
		MaxBytes:      prepared.storeCapacityBytes,
		SequenceFloor: sequenceFloor,
		Command:       &wire.DataCommand_Write{Write: write},
	})
	return prepared, err
}

// serveDryRun responds with whether a write would be accepted, so that an edge can ask before it uploads the parts of a
// large file.
func (r *dataRequest) serveDryRun(readBarrier func() error) error {
	if err := readBarrier(); err != nil {
		return err
	}
	// The read barrier has just passed, so prepareWrite gets a no-op in its place.
	if _, err := r.prepareWrite(func() error { return nil }); err != nil {
		return err
	}
	r.w.WriteHeader(http.StatusNoContent)
	return nil
}

// Response returns the response for the result of w.Command.
func (w *PreparedWrite) Response(result fsm.Result) *wire.DataResponse {
	r := w.request
	r.setETag(result.IssuedID) // for a data command, IssuedID is the item's ETag
	var err error
	switch {
	case result.Code == fsm.OK:
		r.writeSuccess(result.Detail)
	case result.Detail == datafsm.DetailQuotaExceeded:
		err = r.service.storeFullError(w.contentBytes, w.storeCapacityBytes)
	default:
		if result.Detail == datafsm.DetailTooManyKeys {
			r.service.pacer.recordStoreFull(time.Now())
		}
		err = errorForResult(result)
	}
	response, _ := r.buildResponse(err) // all of these errors become responses
	return response
}

// writeSuccess responds to a successful write. idOrValue is the item's ID, or the new value of a counter.
func (r *dataRequest) writeSuccess(idOrValue string) {
	counterOp := r.GetCount()
	if by := r.query["by"]; (counterOp == "incr" || counterOp == "decr") && by != "" && by != "1" {
		// incr and decr ignore the query parameter "by", as in SlimFaas for .NET, whose clients must keep
		// working.
		r.w.Header().Set("Warning", fmt.Sprintf(`299 - "%[1]s ignores by and counts 1. Use %[1]sby."`, counterOp))
	}
	switch {
	case r.GetMethod() == http.MethodDelete:
		r.w.WriteHeader(http.StatusNoContent)
	case counterOp != "" || r.GetTable() == wire.DataTable_DATA_TABLE_FILES:
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.WriteHeader(http.StatusOK)
		r.w.Response.Body = []byte(idOrValue)
	default:
		data.WriteText(r.w, http.StatusOK, idOrValue)
	}
}

// errorForResult converts the result of a rejected write to a problemError.
func errorForResult(result fsm.Result) error {
	switch {
	// Stale means that If-Match or If-None-Match failed. IssuedID is then the item's current ETag.
	case result.Code == fsm.Stale:
		return preconditionFailed(result.IssuedID)
	case result.Code == fsm.Conflict:
		p := problem.FromCode(wire.Code_CODE_CONFLICT, result.Detail)
		p.Title = "Key/value command failed"
		return newProblemError(p)
	case result.Detail == datafsm.DetailTooManyKeys:
		return newProblemError(data.Busy(
			"the queue has reached its limit of idempotency keys (QUEUE_MAX_IDEMPOTENCY_KEYS). Retry later.",
			time.Second))
	case result.Detail == datafsm.DetailUploadIncomplete:
		return newProblemError(data.Unavailable("some parts of the file are missing. Retry the upload."))
	case result.Detail == datafsm.DetailKeyReused:
		return newProblemError(problem.Problem{
			Type:   "urn:slimfaas:idempotency-key-reused",
			Title:  "Idempotency key reused",
			Status: http.StatusUnprocessableEntity,
			Detail: "Nothing was changed: a different write to this ID used the same Idempotency-Key in the last 10 minutes. " +
				"Use a new key for each new write.",
		})
	}
	return newProblemError(problem.FromCode(wire.Code_CODE_INTERNAL,
		"The queue rejected the write as invalid: "+result.Detail+"."))
}

// preconditionFailed returns the error for a 412. etag is that of the current item, or 0 if there is none.
func preconditionFailed(etag uint64) error {
	detail := "Nothing was changed: If-Match failed because this ID does not exist."
	if etag != 0 {
		detail = fmt.Sprintf("Nothing was changed: the current ETag is \"%d\". Read the item again before you retry.", etag)
	}
	return newProblemError(problem.Problem{
		Type:   "urn:slimfaas:precondition-failed",
		Title:  "Precondition failed",
		Status: http.StatusPreconditionFailed,
		Detail: detail,
	})
}

// storeFullError returns the error for a write that does not fit, which tells the caller whether a retry may
// help. It also notifies s.pacer, which then speeds up the removal of expired items.
func (s *Service) storeFullError(size, capacity uint64) error {
	s.pacer.recordStoreFull(time.Now())
	// ChargedBytes is what the item counts against the capacity. If it would fit an empty store, remember the
	// refusal, so that the store can be reported as full.
	if datafsm.ChargedBytes(size) <= capacity {
		s.lastRefusedWrite.Store(&refusedWrite{refusedAt: time.Now(), bytes: datafsm.ChargedBytes(size)})
	}
	var nextExpiryUnixMs int64
	var hasExpiry bool
	s.viewState(func(state *datafsm.State) { nextExpiryUnixMs, hasExpiry = state.NextReclaimTime() })
	reason := fmt.Sprintf("the storage quota of %d bytes would be exceeded (QUEUE_STORE_BYTES)", capacity)
	remedy := "Delete some data, or increase the capacity."
	if capacity < s.limits.MaxBytes {
		remedy = "Free or add disk space."
		reason = fmt.Sprintf("the queue's disk leaves only %d bytes for data, less than QUEUE_STORE_BYTES", capacity)
	}
	if wait := time.Until(time.UnixMilli(nextExpiryUnixMs)); hasExpiry && wait <= maxSuggestedRetryDelay &&
		datafsm.ChargedBytes(size) <= capacity {
		return newProblemError(data.Busy(reason+". Some data expires soon, so retry later.", max(wait, time.Second)))
	}
	return newProblemError(data.TooLarge("Nothing was stored: " + reason + ". " + remedy))
}
