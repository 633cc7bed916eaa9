package httpapi

import (
	"cmp"
	"net/http"
	"time"
)

// abandonedCallThreshold is how long a caller must have waited for its disconnect to count as a failed call.
// A caller that disconnects earlier is assumed to have lost interest.
const abandonedCallThreshold = 4 * time.Second

// recordOutcome records the result of a sync call for the detection of health issues. completed is false if
// the response was aborted. Status 0 stands for a missing or incomplete response.
func (in *Request) recordOutcome(duration time.Duration, completed bool) {
	outcomes := &in.Function.Outcomes
	switch {
	case in.ExpectedUnavailable:
	case in.ResponseAborted:
		outcomes.Note(0)
	case completed || in.writer.Status != 0: // a caller that leaves a stream or WebSocket did get a response
		outcomes.Note(cmp.Or(in.writer.Status, http.StatusOK))
	case duration > abandonedCallThreshold:
		outcomes.Note(0)
	}
}
