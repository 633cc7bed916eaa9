package rpc

import (
	"net/http"
	"sync"
	"time"
)

// HeaderStopping is "true" in a response to AdminService.Node if the node is about to stop, so that others do not
// count on its vote. In a request, "true" or "false" sets that.
const HeaderStopping = "Slimfaas-Stopping"

// stopAnnouncementTTL ends the announcement of a node that did not stop after all.
const stopAnnouncementTTL = 30 * time.Second

// stopAnnouncement records that `queue prestop` has let this node go.
type stopAnnouncement struct {
	mu        sync.Mutex
	expiresAt time.Time
}

// exchange applies the request's HeaderStopping, and sets that of the response.
func (s *stopAnnouncement) exchange(request, response http.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch request.Get(HeaderStopping) {
	case "true":
		s.expiresAt = time.Now().Add(stopAnnouncementTTL)
	case "false":
		s.expiresAt = time.Time{}
	}
	if time.Now().Before(s.expiresAt) {
		response.Set(HeaderStopping, "true")
	}
}
