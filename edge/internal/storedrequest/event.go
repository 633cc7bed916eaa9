package storedrequest

import (
	"net/http"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// HeaderEventPublic is "true" on an event that may be delivered to external workers, which are those that
// connected from outside without credentials. An event without this header is private.
const HeaderEventPublic = wire.HeaderEventPublic

// A worker never responds to an event. The edge to which it is connected responds on its behalf, with these statuses.
const (
	// StatusEventSent means that the event was written to the worker's connection.
	StatusEventSent = http.StatusNoContent
	// StatusEventQueued means that the worker is not reading at the moment, and gets the event when it
	// resumes.
	StatusEventQueued = http.StatusAccepted
	// StatusEventBacklogFull means that the worker is not reading, and its backlog of events is full.
	StatusEventBacklogFull = http.StatusInsufficientStorage
	// StatusEventWithheld means that the event is private and the worker is external.
	StatusEventWithheld = http.StatusForbidden
)

// HeaderRefusal is set on a response that a worker's edge makes in place of the worker, and says why the worker did
// not get the request.
const HeaderRefusal = "Slimfaas-Refusal"
