package logquery

import (
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerRunStarts carries wire.RunStarts as JSON from the local supervisor to the scaler.
const headerRunStarts = "Run-Starts"

// RunStartsWriter is a destination of a log that also wants to know where the runs in it begin.
type RunStartsWriter interface {
	io.Writer
	// SetRunStarts is called before the first Write, and only if the source of the log knows its runs.
	SetRunStarts(starts *wire.RunStarts)
}

// ReportRunStarts passes starts to w, unless starts is nil or w is not a RunStartsWriter.
func ReportRunStarts(w io.Writer, starts *wire.RunStarts) {
	if w, ok := w.(RunStartsWriter); ok && starts != nil {
		w.SetRunStarts(starts)
	}
}

// SetRunStartsHeader adds starts to the header of a response.
func SetRunStartsHeader(header http.Header, starts *wire.RunStarts) {
	if text, err := protojson.Marshal(starts); err == nil {
		header.Set(headerRunStarts, string(text))
	}
}

// RunStartsFromHeader returns what SetRunStartsHeader has added, or nil.
func RunStartsFromHeader(header http.Header) *wire.RunStarts {
	starts := &wire.RunStarts{}
	decoder := protojson.UnmarshalOptions{DiscardUnknown: true}
	if decoder.Unmarshal([]byte(header.Get(headerRunStarts)), starts) != nil {
		return nil
	}
	return starts
}
