package httpapi

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// transfer takes a place for a file in pool. False: transfer has refused the request.
func transfer(w http.ResponseWriter, in *Request, pool *quota.Pool) bool {
	if pool.Take(in.Counted(), 1) == nil {
		return true
	}
	why := "this edge moves as many files as it may, in all or for this caller (EDGE_FILE_TRANSFERS). Ask again."
	data.WriteProblem(w, data.Busy(why, time.Second))
	return false
}

// putFile stores a file. A file that fits into one part travels as a value does.
func (o Data) putFile(w http.ResponseWriter, r *http.Request, in *Request, ask *wire.DataRequest, share *message.Share) {
	ask.ContentType = []byte(r.Header.Get("Content-Type"))
	ask.ContentDisposition = []byte(r.Header.Get("Content-Disposition"))
	ask.ContentEncoding = []byte(strings.Join(r.Header.Values("Content-Encoding"), ", "))
	body, rest, err := message.BodyOrRest(w, r, wire.PartSize, in.limit.Bytes, share)
	switch {
	case err != nil:
		refuseData(w, r, in, err)
	case rest != nil:
		defer rest.Close()
		// Until the last byte has come, an answer has to close the connection.
		closes := w.Header().Get("Connection") != ""
		rest.Abandon()
		if transfer(w, in, o.Uploads) {
			defer o.Uploads.Give(in.Counted(), 1)
			o.upload(w, r, in, ask, rest, closes)
		}
	default:
		ask.Body = body
		if answer := o.ask(w, r, ask); answer != nil {
			passOn(w, answer.GetAnswer())
		}
	}
}

// upload sends a file to the queue while the file comes. closes says that the connection ends in any case.
func (o Data) upload(
	w http.ResponseWriter, r *http.Request, in *Request, ask *wire.DataRequest, body *message.Rest, closes bool,
) {
	if !o.wouldTake(w, r, ask, uint64(max(r.ContentLength, wire.PartSize))) {
		return
	}
	size, err := o.Upload(r.Context(), body, ask.GetIdempotencyKey() != "", func(whole *wire.DataUpload) {
		body.Close()
		if !closes {
			w.Header().Del("Connection")
		}
		ask.Upload = whole
		if answer := o.ask(w, r, ask); answer != nil {
			passOn(w, answer.GetAnswer())
		}
	})
	_, refused := errors.AsType[Refusal](err)
	switch {
	case err == nil:
	case errors.Is(err, async.ErrNoRoom):
		if o.wouldTake(w, r, ask, max(size, uint64(max(r.ContentLength, 0)))) { // others have taken the room meanwhile
			data.WriteProblem(w, data.Busy("other files took the room (QUEUE_STORE_BYTES). Send the file again.", time.Second))
		}
	case refused:
		o.seldom.warn(o.Log, "the queue did not take a part of a file", err)
		data.WriteProblem(w, data.Unavailable("the queue did not take all parts of the file. Send the file again."))
	default:
		refuseData(w, r, in, err)
	}
}

// wouldTake asks whether the queue would take a file of this size. False: wouldTake has passed on the refusal.
func (o Data) wouldTake(w http.ResponseWriter, r *http.Request, ask *wire.DataRequest, size uint64) bool {
	ask.Trial, ask.Upload = true, &wire.DataUpload{Size: size}
	response := o.ask(w, r, ask)
	ask.Trial = false
	if response == nil {
		return false
	}
	if response.GetAnswer().GetStatus() != http.StatusNoContent {
		passOn(w, response.GetAnswer())
		return false
	}
	return true
}
