package message

import "net/http"

// HeaderEventPublic is "true" on an event that external workers may get. An event without it is private.
const HeaderEventPublic = "Slimfaas-Event-Public"

// A worker never responds to an event. The edge that holds its connection responds in its place, with these statuses.
const (
	// StatusEventSent means that the event was written to the worker's connection.
	StatusEventSent = http.StatusNoContent
	// StatusEventWithheld means that the event is private and the worker is external.
	StatusEventWithheld = http.StatusForbidden
)
