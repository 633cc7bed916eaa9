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

// acquireTransferSlot takes a slot in pool for a file transfer. If none is free, it refuses the request and
// returns false.
func acquireTransferSlot(w http.ResponseWriter, in *Request, pool *quota.Pool) bool {
	if pool.Take(in.QuotaKey(), 1) == nil {
		return true
	}
	detail := "this edge moves as many files as it may, in all or for this caller (EDGE_FILE_TRANSFERS). Ask again."
	data.WriteProblem(w, data.Busy(detail, time.Second))
	return false
}

// putFile stores a file. A file that fits into one part is sent inline, like a value.
func (d Data) putFile(
	w http.ResponseWriter, r *http.Request, in *Request, request *wire.DataRequest, share *message.Reservation,
) {
	request.ContentType = []byte(r.Header.Get("Content-Type"))
	request.ContentDisposition = []byte(r.Header.Get("Content-Disposition"))
	request.ContentEncoding = []byte(strings.Join(r.Header.Values("Content-Encoding"), ", "))
	body, rest, err := message.ReadOrStreamBody(w, r, wire.PartSize, in.bodyLimit.Bytes, share)
	switch {
	case err != nil:
		refuseData(w, r, in, err)
	case rest != nil:
		defer rest.Close()
		// Any response that is sent before the whole body has been read must close the connection.
		closeConn := w.Header().Get("Connection") != ""
		rest.Abandon()
		if acquireTransferSlot(w, in, d.Uploads) {
			defer d.Uploads.Release(in.QuotaKey(), 1)
			d.streamUpload(w, r, in, request, rest, closeConn)
		}
	default:
		request.Body = body
		if response := d.queryLeader(w, r, request); response != nil {
			relayResponse(w, response.GetAnswer())
		}
	}
}

// streamUpload forwards a file to the queue while it is being received. closeConn is true if the connection
// is to be closed even after a complete upload.
func (d Data) streamUpload(
	w http.ResponseWriter, r *http.Request, in *Request, request *wire.DataRequest, body *message.BodyStream,
	closeConn bool,
) {
	if !d.checkUpload(w, r, request, uint64(max(r.ContentLength, wire.PartSize))) {
		return
	}
	size, err := d.Upload(r.Context(), body, request.GetIdempotencyKey() != "", func(upload *wire.DataUpload) {
		body.Close()
		if !closeConn {
			w.Header().Del("Connection")
		}
		request.Upload = upload
		if response := d.queryLeader(w, r, request); response != nil {
			relayResponse(w, response.GetAnswer())
		}
	})
	_, refused := errors.AsType[AcceptError](err)
	switch {
	case err == nil:
	case errors.Is(err, async.ErrQueueFull):
		if d.checkUpload(w, r, request, max(size, uint64(max(r.ContentLength, 0)))) { // other uploads used up the space
			data.WriteProblem(w, data.Busy("other files took the room (QUEUE_STORE_BYTES). Send the file again.", time.Second))
		}
	case refused:
		d.warnings.warn(d.Log, "queue rejected a part of a file", err)
		data.WriteProblem(w, data.Unavailable("the queue did not take all parts of the file. Send the file again."))
	default:
		refuseData(w, r, in, err)
	}
}

// checkUpload asks the queue, in a dry run, whether it would accept a file of this size. If not, it relays
// the refusal and returns false.
func (d Data) checkUpload(w http.ResponseWriter, r *http.Request, request *wire.DataRequest, size uint64) bool {
	request.Trial, request.Upload = true, &wire.DataUpload{Size: size}
	response := d.queryLeader(w, r, request)
	request.Trial = false
	if response == nil {
		return false
	}
	if response.GetAnswer().GetStatus() != http.StatusNoContent {
		relayResponse(w, response.GetAnswer())
		return false
	}
	return true
}
