package dataapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// soon is within which time an end lets a caller without room come again.
const soon = time.Minute

// Write is a write on its way through the log.
type Write struct {
	Command    raftcmd.Command
	request    *request
	size, room uint64
}

// Prepare returns the command of a write, or else the answer that refuses the write. An error is that of barrier, which
// stands for Node.ReadBarrier.
func (s *Service) Prepare(ask *wire.DataRequest, barrier func() error) (*Write, *wire.DataResponse, error) {
	r := s.request(ask)
	w, err := r.prepare(barrier)
	if err != nil {
		refusal, err := r.response(err)
		return nil, refusal, err
	}
	return w, nil, nil
}

func (r *request) prepare(barrier func() error) (*Write, error) {
	if err := r.known(barrier); err != nil {
		return nil, err
	}
	s, now := r.service, time.Now().UnixMilli()
	write, err := r.parseWrite(now)
	if err != nil {
		return nil, err
	}
	if err := r.addEncoding(write); err != nil {
		return nil, err
	}
	var floor uint64
	if s.supports(kind.Version2) {
		floor = s.pendingFloor()
	} else if write.GetKeepEnd() {
		if err := barrier(); err != nil { // a follower redirects instead
			return nil, err
		}
		return nil, refuse(data.Unavailable(
			"a queue node runs an older release, which does not support ttlMode. Finish the upgrade of the queue nodes."))
	}
	w := &Write{request: r, size: max(uint64(len(write.GetBody())), write.GetUpload().GetSize())}
	_, hasBody := write.GetChange().(*wire.DataWrite_Body)
	fits := func() (fits bool) {
		s.view(func(state *kind.State) {
			w.room = s.room(state.Used())
			fits = !hasBody && !r.GetTrial() || state.Fits(write, w.size, w.room)
		})
		return fits
	}
	if !fits() { // bytes for which there is no room stay out of the log
		if err := barrier(); err != nil {
			return nil, err
		}
		if !fits() {
			return nil, s.noRoom(w.size, w.room)
		}
	}
	w.Command, err = toKind(&wire.DataCommand{
		NowUnixMs: now, MaxBytes: w.room, SequenceFloor: floor, Command: &wire.DataCommand_Write{Write: write},
	})
	return w, err
}

// trial answers whether a write would be taken, before its parts come.
func (r *request) trial(barrier func() error) error {
	if err := barrier(); err != nil {
		return err
	}
	if _, err := r.prepare(func() error { return nil }); err != nil {
		return err
	}
	r.w.WriteHeader(http.StatusNoContent)
	return nil
}

// Answer returns the answer to a write that has this result.
func (w *Write) Answer(result fsm.Result) *wire.DataResponse {
	r := w.request
	r.setETag(result.Index)
	var err error
	switch {
	case result.Code == fsm.OK:
		r.written(result.Detail)
	case result.Detail == kind.NoRoom:
		err = r.service.noRoom(w.size, w.room)
	default:
		if result.Detail == kind.NoRoomForKey {
			r.service.pace.noRoom(time.Now())
		}
		err = refused(result)
	}
	response, _ := r.response(err) // each of these errors is a refusal
	return response
}

// written answers a write that is done. text is the id, or the value of a counter.
func (r *request) written(text string) {
	count := r.GetCount()
	if by := r.query["by"]; (count == "incr" || count == "decr") && by != "" && by != "1" {
		// SlimFaas for .NET ignores by here, and its clients must keep working.
		r.w.Header().Set("Warning", fmt.Sprintf(`299 - "%[1]s ignores by and counts 1. Use %[1]sby."`, count))
	}
	switch {
	case r.GetMethod() == http.MethodDelete:
		r.w.WriteHeader(http.StatusNoContent)
	case count != "" || r.GetTable() == wire.DataTable_DATA_TABLE_FILES:
		r.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		r.w.WriteHeader(http.StatusOK)
		r.w.Response.Body = []byte(text)
	default:
		data.WriteText(r.w, http.StatusOK, text)
	}
}

// refused explains the result of a write that has changed nothing.
func refused(result fsm.Result) error {
	switch {
	case result.Code == fsm.Stale:
		return failedCondition(result.Index)
	case result.Code == fsm.Conflict:
		p := problem.FromCode(wire.Code_CODE_CONFLICT, result.Detail)
		p.Title = "Key/value command failed"
		return refuse(p)
	case result.Detail == kind.NoRoomForKey:
		return refuse(data.Busy(result.Detail+" (QUEUE_MAX_IDEMPOTENCY_KEYS). Send the write again later.", time.Second))
	case result.Detail == kind.UploadGone:
		return refuse(data.Unavailable(result.Detail + ". Send the file again."))
	case result.Detail == kind.KeyReused:
		return refuse(problem.Problem{
			Type: "urn:slimfaas:idempotency-key-reused", Title: "The idempotency key was used for another request",
			Status: http.StatusUnprocessableEntity,
			Detail: "Nothing was done: another write to this id had this Idempotency-Key within the last 10 minutes. " +
				"Use a new key for a new write.",
		})
	}
	return refuse(problem.FromCode(wire.Code_CODE_INTERNAL, "The queue did not understand the write: "+result.Detail+"."))
}

// failedCondition is the 412. etag is that of what is there; 0: nothing is.
func failedCondition(etag uint64) error {
	detail := "Nothing was done: nothing has this id now, so If-Match fails."
	if etag != 0 {
		detail = fmt.Sprintf(`Nothing was done: the id has the ETag "%d" now. Read the id again, and decide anew.`, etag)
	}
	return refuse(problem.Problem{
		Type: "urn:slimfaas:precondition-failed", Title: "Precondition failed", Status: http.StatusPreconditionFailed,
		Detail: detail,
	})
}

// noRoom tells a caller whether coming again may help, and hurries the removing of what is over.
func (s *Service) noRoom(size, room uint64) error {
	s.pace.noRoom(time.Now())
	if kind.Counts(size) <= room {
		s.lastRefused.Store(&refusedWrite{at: time.Now(), bytes: kind.Counts(size)})
	}
	var at int64
	var ends bool
	s.view(func(state *kind.State) { at, ends = state.NextRoom() })
	why := fmt.Sprintf("all data together may have %d bytes (QUEUE_STORE_BYTES)", room)
	if room < s.limits.Bytes {
		why = fmt.Sprintf("the disk of the queue leaves %d bytes for data, less than QUEUE_STORE_BYTES", room)
	}
	if wait := time.Until(time.UnixMilli(at)); ends && wait <= soon && kind.Counts(size) <= room {
		return refuse(data.Busy(why+". Something ends soon, so send the write again.", max(wait, time.Second)))
	}
	return refuse(data.TooLarge("Nothing was stored: " + why + ". Delete something, or make more room."))
}
