package agentapi

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// handleCPUTime reports the CPU time of one started replica. It leaves the usage meter's readings alone.
func (s *Server) handleCPUTime(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), measureTimeout)
	defer cancel()
	function, instance := r.URL.Query().Get("function"), r.URL.Query().Get("instance")
	consumers := s.opts.Consumers(ctx)
	i := slices.IndexFunc(consumers, func(c Consumer) bool {
		return function != "" && c.Function == function && c.ID == instance
	})
	if i < 0 {
		writeJSON(w, http.StatusConflict, wire.LocalCPUTime{Error: "the replica is not ready"})
		return
	}
	reading, err := consumers[i].Read(ctx)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		writeJSON(w, http.StatusNotImplemented, wire.LocalCPUTime{Error: err.Error()})
	case err != nil:
		writeJSON(w, http.StatusServiceUnavailable, wire.LocalCPUTime{Error: err.Error()})
	case reading.Processor == 0 && reading.Memory == 0: // as from an engine without cgroups; it must not look idle
		writeJSON(w, http.StatusNotImplemented, wire.LocalCPUTime{Error: "the system reports no usage"})
	default:
		writeJSON(w, http.StatusOK, wire.LocalCPUTime{At: reading.At, Used: reading.Processor})
	}
}
