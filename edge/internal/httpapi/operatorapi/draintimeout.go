package operatorapi

import (
	"math"
	"net/http"
	"strconv"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
)

// maxDrainTimeoutSeconds is the longest timeout of a restart or pause.
const maxDrainTimeoutSeconds = 24 * 60 * 60

// parseDrainTimeout returns the query parameter timeout of a restart or pause in milliseconds, or nil if there is
// none. If it is invalid, parseDrainTimeout writes the error response and returns false.
func parseDrainTimeout(w http.ResponseWriter, r *http.Request) (milliseconds *uint64, ok bool) {
	query := r.URL.Query()
	if !query.Has("timeout") {
		return nil, true
	}
	seconds, err := strconv.ParseFloat(query.Get("timeout"), 64)
	if err != nil || math.IsNaN(seconds) || seconds < 0 || seconds > maxDrainTimeoutSeconds {
		httpapi.WriteBadRequest(w, "The timeout must be a number of seconds between 0 and 86400. "+
			"With 0, running calls are not awaited.")
		return nil, false
	}
	return new(uint64(math.Ceil(seconds * 1000))), true
}
