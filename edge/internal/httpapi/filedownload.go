package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// selectFileRange applies the request's Range header to full, the leader's 200 response for a file of the
// given size. It returns the status and header to send, and the byte range of the body. If the range is not
// satisfiable, it responds with 416 and returns false.
func selectFileRange(
	w http.ResponseWriter, r *http.Request, full *wire.AskResponse, size uint64,
) (*wire.AskResponse, data.Range, bool) {
	part, status := data.Range{Length: size}, http.StatusOK
	if r.Method == http.MethodGet {
		part, status = data.SelectRange(r.Header, full.GetHeader()["Etag"], size)
	}
	if status == http.StatusRequestedRangeNotSatisfiable {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:range-not-satisfiable", Title: "Range not satisfiable", Status: status,
			Detail: fmt.Sprintf("The file has %d bytes, and none of them is in the range.", size),
		})
		return nil, part, false
	}
	header := map[string]string{"Accept-Ranges": "bytes", "Content-Length": strconv.FormatUint(part.Length, 10)}
	maps.Copy(header, full.GetHeader())
	if status == http.StatusPartialContent {
		header["Content-Range"] = fmt.Sprintf("bytes %d-%d/%d", part.Offset, part.Offset+part.Length-1, size)
	}
	return &wire.AskResponse{Status: uint32(status), Header: header}, part, true //nolint:gosec // a status is small
}

// sendSmallFile responds with a file that came inside the leader's response.
func sendSmallFile(w http.ResponseWriter, r *http.Request, full *wire.AskResponse) {
	reply, part, ok := selectFileRange(w, r, full, uint64(len(full.GetBody())))
	if !ok {
		return
	}
	if r.Method != http.MethodHead {
		reply.Body = full.GetBody()[part.Offset:][:part.Length]
	}
	relayResponse(w, reply)
}

// sendFile streams a file from the queue. If a part cannot be read, it aborts the response so that the caller
// notices.
func (d Data) sendFile(w http.ResponseWriter, r *http.Request, in *Request, response *wire.DataResponse) {
	stored := response.GetFile()
	reply, part, ok := selectFileRange(w, r, response.GetAnswer(), stored.GetSize())
	if !ok || r.Method == http.MethodHead {
		d.releaseFile(r.Context(), stored)
		if ok {
			relayResponse(w, reply)
		}
		return
	}
	if !acquireTransferSlot(w, in, d.Downloads) {
		return
	}
	defer d.Downloads.Release(in.QuotaKey(), 1)
	var file io.ReadCloser
	if part.Length == stored.GetSize() {
		file = d.Download(r.Context(), stored)
	} else {
		file = d.DownloadRange(r.Context(), stored, part.Offset, part.Length)
	}
	defer file.Close()
	control := http.NewResponseController(w)
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	relayResponse(w, reply)
	chunk := make([]byte, wire.PartSize/4)
	for {
		n, err := file.Read(chunk)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			if r.Context().Err() == nil {
				d.warnings.warn(d.Log, "file download from the queue failed", err)
			}
			panic(http.ErrAbortHandler)
		}
		_ = control.SetWriteDeadline(time.Now().Add(dataWriteTimeout)) // test writers do not support deadlines
		if _, err := w.Write(chunk[:n]); err != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
	}
}

// releaseFile tells the leader that no download follows, by reading the last byte. The leader would otherwise keep this
// version of the file for some seconds, and polling a file that is often replaced would fill the store.
func (d Data) releaseFile(ctx context.Context, stored *wire.StoredFile) {
	last := d.DownloadRange(ctx, stored, stored.GetSize()-1, 1)
	defer last.Close()
	_, _ = io.Copy(io.Discard, last) // after a failure, the version is only kept longer
}
