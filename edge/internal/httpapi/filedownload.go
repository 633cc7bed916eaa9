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

// selectFileRange applies the request's Range header to fullResponse, the queue's 200 response for a whole
// file of the given size (a wire.AskResponse is an HTTP status, header and body). It returns the status and
// header to send, and the byte range of the body. If the range is not satisfiable, it responds with 416 and
// returns false.
func selectFileRange(
	w http.ResponseWriter, r *http.Request, fullResponse *wire.AskResponse, size uint64,
) (*wire.AskResponse, data.Range, bool) {
	byteRange, status := data.Range{Length: size}, http.StatusOK
	if r.Method == http.MethodGet {
		byteRange, status = data.SelectRange(r.Header, fullResponse.GetHeader()["Etag"], size)
	}
	if status == http.StatusRequestedRangeNotSatisfiable {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
		problem.Write(w, problem.Problem{
			Type: "urn:slimfaas:range-not-satisfiable", Title: "Range not satisfiable", Status: status,
			Detail: fmt.Sprintf("The requested range is outside the file, which is %d bytes long.", size),
		})
		return nil, byteRange, false
	}
	header := map[string]string{"Accept-Ranges": "bytes", "Content-Length": strconv.FormatUint(byteRange.Length, 10)}
	maps.Copy(header, fullResponse.GetHeader())
	if status == http.StatusPartialContent {
		header["Content-Range"] = fmt.Sprintf("bytes %d-%d/%d", byteRange.Offset, byteRange.Offset+byteRange.Length-1, size)
	}
	return &wire.AskResponse{Status: uint32(status), Header: header}, byteRange, true // an HTTP status fits into uint32
}

// sendSmallFile responds with a file that is small enough to be included in the queue's response.
func sendSmallFile(w http.ResponseWriter, r *http.Request, fullResponse *wire.AskResponse) {
	reply, byteRange, ok := selectFileRange(w, r, fullResponse, uint64(len(fullResponse.GetBody())))
	if !ok {
		return
	}
	if r.Method != http.MethodHead {
		reply.Body = fullResponse.GetBody()[byteRange.Offset:][:byteRange.Length]
	}
	relayResponse(w, reply)
}

// streamLargeFile streams a file from the queue. If reading fails midway, it aborts the response so that the caller
// notices that the file is incomplete.
func (d DataRoutes) streamLargeFile(
	w http.ResponseWriter, r *http.Request, info *RequestInfo, response *wire.DataResponse,
) {
	storedFile := response.GetFile()
	reply, byteRange, ok := selectFileRange(w, r, response.GetAnswer(), storedFile.GetSize())
	if !ok || r.Method == http.MethodHead {
		d.unpinFile(r.Context(), storedFile)
		if ok {
			relayResponse(w, reply)
		}
		return
	}
	if !acquireTransferSlot(w, info, d.DownloadSlots) {
		return
	}
	defer d.DownloadSlots.Release(info.QuotaKey(), 1)
	var file io.ReadCloser
	if byteRange.Length == storedFile.GetSize() {
		file = d.Download(r.Context(), storedFile)
	} else {
		file = d.DownloadRange(r.Context(), storedFile, byteRange.Offset, byteRange.Length)
	}
	defer file.Close()
	controller := http.NewResponseController(w)
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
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
		_ = controller.SetWriteDeadline(time.Now().Add(dataWriteTimeout)) // test writers do not support deadlines
		if _, err := w.Write(chunk[:n]); err != nil {
			panic(http.ErrAbortHandler) // the caller has gone
		}
	}
}

// unpinFile tells the queue that a file will not be downloaded after all. After a lookup, the queue keeps
// that version of the file for some seconds or until its last byte has been read, so unpinFile reads the last
// byte. Without this, HEAD requests for a file that is often replaced would fill the store with old versions.
func (d DataRoutes) unpinFile(ctx context.Context, storedFile *wire.StoredFile) {
	lastByte := d.DownloadRange(ctx, storedFile, storedFile.GetSize()-1, 1)
	defer lastByte.Close()
	_, _ = io.Copy(io.Discard, lastByte) // on failure, the queue just keeps the version until its timeout
}
