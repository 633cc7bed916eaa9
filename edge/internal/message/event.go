package message

import "net/http"

// HeaderEventPublic is "true" on an event that external workers may get. An event without it is private.
const HeaderEventPublic = "Slimfaas-Event-Public"

// A worker never responds to an event. The edge that holds its connection responds in its place, with these statuses.
const (
	// StatusEventSent means that the event was written to the worker's connection.
	StatusEventSent = http.StatusNoContent
	// StatusEventQueued means that the worker does not read at the moment, and gets the event when it does.
	StatusEventQueued = http.StatusAccepted
	// StatusEventBacklogFull means that the worker does not read, and that no more events can wait for it.
	StatusEventBacklogFull = http.StatusInsufficientStorage
	// StatusEventWithheld means that the event is private and the worker is external.
	StatusEventWithheld = http.StatusForbidden
)
