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

// selectFileRange applies the request's Range to the leader's 200 for a file of this size. It returns the response to
// pass on, and which bytes of the file follow. With false, it has refused the range.
func selectFileRange(
	w http.ResponseWriter, r *http.Request, whole *wire.AskResponse, size uint64,
) (*wire.AskResponse, data.Range, bool) {
	part, status := data.Range{Length: size}, http.StatusOK
	if r.Method == http.MethodGet {
		part, status = data.SelectRange(r.Header, whole.GetHeader()["Etag"], size)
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
	maps.Copy(header, whole.GetHeader())
	if status == http.StatusPartialContent {
		header["Content-Range"] = fmt.Sprintf("bytes %d-%d/%d", part.Offset, part.Offset+part.Length-1, size)
	}
	return &wire.AskResponse{Status: uint32(status), Header: header}, part, true //nolint:gosec // a status is small
}

// sendSmallFile responds with a file that came inside the leader's response.
func sendSmallFile(w http.ResponseWriter, r *http.Request, whole *wire.AskResponse) {
	head, part, ok := selectFileRange(w, r, whole, uint64(len(whole.GetBody())))
	if !ok {
		return
	}
	if r.Method != http.MethodHead {
		head.Body = whole.GetBody()[part.Offset:][:part.Length]
	}
	passOn(w, head)
}

// sendFile responds with the parts of a file. If a part cannot be had, the connection breaks where the caller sees it.
func (o Data) sendFile(w http.ResponseWriter, r *http.Request, in *Request, response *wire.DataResponse) {
	stored := response.GetFile()
	head, part, ok := selectFileRange(w, r, response.GetAnswer(), stored.GetSize())
	if !ok || r.Method == http.MethodHead {
		o.releaseFile(r.Context(), stored)
		if ok {
			passOn(w, head)
		}
		return
	}
	if !transfer(w, in, o.Downloads) {
		return
	}
	defer o.Downloads.Give(in.Counted(), 1)
	var file io.ReadCloser
	if part.Length == stored.GetSize() {
		file = o.Download(r.Context(), stored)
	} else {
		file = o.DownloadRange(r.Context(), stored, part.Offset, part.Length)
	}
	defer file.Close()
	control := http.NewResponseController(w)
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	passOn(w, head)
	piece := make([]byte, wire.PartSize/4)
	for {
		n, err := file.Read(piece)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			if r.Context().Err() == nil {
				o.seldom.warn(o.Log, "a file could not be read to its end", err)
			}
			panic(http.ErrAbortHandler)
		}
		_ = control.SetWriteDeadline(time.Now().Add(callerTakes)) // writers of tests have none
		if _, err := w.Write(piece[:n]); err != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
	}
}

// releaseFile tells the leader that no download follows, by reading the last byte. The leader would otherwise keep this
// version of the file for some seconds, and polling a file that is often replaced would fill the store.
func (o Data) releaseFile(ctx context.Context, stored *wire.StoredFile) {
	last := o.DownloadRange(ctx, stored, stored.GetSize()-1, 1)
	defer last.Close()
	_, _ = io.Copy(io.Discard, last) // after a failure, the version is only kept longer
}
