package httpapi

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// QueueTimeout is the timeout for requests to the queue, such as callbacks and reads. It does not apply
	// to submitting a call.
	QueueTimeout = 5 * time.Second
	// DataTimeout is the timeout for a request about data or streams. It covers the wait for a leader and the
	// leader's own write timeout.
	DataTimeout = 8 * time.Second
	// DataWriteTimeout is how long a caller may take to read a value, or one chunk of a file or message.
	DataWriteTimeout = time.Minute
)

// RelayResponse writes a response of the queue's leader to the caller.
func RelayResponse(w http.ResponseWriter, response *wire.AskResponse) {
	for name, value := range response.GetHeader() {
		w.Header().Set(name, value)
	}
	writeEncodedResponse(w, int(response.GetStatus()), response.GetBody())
}

// AcquireTransferSlot takes a slot in pool for a file transfer. If none is free, it refuses the request and
// returns false.
func AcquireTransferSlot(w http.ResponseWriter, info *RequestInfo, pool *quota.Pool) bool {
	if pool.Take(info.QuotaKey(), 1) == nil {
		return true
	}
	detail := "this edge has reached its total or per-caller limit of concurrent file transfers (EDGE_FILE_TRANSFERS). " +
		"Retry later."
	data.WriteProblem(w, data.Busy(detail, time.Second))
	return false
}

// SelectFileRange applies the request's Range header to fullResponse, the queue's 200 response for a whole
// file of the given size (a wire.AskResponse is an HTTP status, header and body). It returns the status and
// header to send, and the byte range of the body. If the range is not satisfiable, it responds with 416 and
// returns false.
func SelectFileRange(
	w http.ResponseWriter, r *http.Request, fullResponse *wire.AskResponse, size uint64,
) (*wire.AskResponse, data.Range, bool) {
	byteRange, status := data.Range{Length: size}, http.StatusOK
	if r.Method == http.MethodGet {
		byteRange, status = data.SelectRange(r.Header, fullResponse.GetHeader()["Etag"], size)
	}
	if status == http.StatusRequestedRangeNotSatisfiable {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", size))
		problem.Write(w, problem.Problem{
			Type:   "urn:slimfaas:range-not-satisfiable",
			Title:  "Range not satisfiable",
			Status: status,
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
