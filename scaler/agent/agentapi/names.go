package agentapi

import (
	"errors"
	"net/http"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Names is implemented by a Backend on which services of several projects may have the same name.
type Names interface {
	// SettleClaim grants or denies a function's claim to a short name. It does nothing if there is no such claim.
	SettleClaim(claim wire.LocalClaim)
	// ReleaseName takes a short name from its owner, and returns the project that has it now, if any. The error is
	// ErrUnknownFunction if no project owns the name.
	ReleaseName(request wire.LocalRelease) (project string, err error)
	// Vanished lists the functions that were recently removed while they were asleep.
	Vanished() []wire.LocalVanished
}

func (s *Server) registerNameRoutes(mux *http.ServeMux, names Names) {
	settle := func(claim wire.LocalClaim) (wire.LocalScaled, error) {
		names.SettleClaim(claim)
		return wire.LocalScaled{}, nil
	}
	mux.HandleFunc("POST "+wire.LocalPathSettleClaim, newMutationHandler(s, settle))
	mux.HandleFunc("POST "+wire.LocalPathReleaseName, func(w http.ResponseWriter, r *http.Request) {
		var request wire.LocalRelease
		if !s.decodeRequest(w, r, &request) {
			return
		}
		project, err := names.ReleaseName(request)
		if errors.Is(err, ErrUnknownFunction) {
			writeJSON(w, http.StatusNotFound, wire.LocalScaled{Error: err.Error()})
			return
		}
		if err != nil {
			writeJSON(w, http.StatusConflict, wire.LocalScaled{Error: err.Error()})
			return
		}
		writeJSON(w, http.StatusOK, wire.LocalRelease{Name: request.Name, Project: project})
	})
	mux.HandleFunc("GET "+wire.LocalPathVanished, func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, names.Vanished())
	})
}
