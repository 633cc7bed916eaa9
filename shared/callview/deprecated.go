package callview

import (
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Instant formats Unix milliseconds as RFC 3339 in UTC. It is the former name of FormatTime.
//
// Deprecated: Use FormatTime.
func Instant(unixMs int64) *string {
	return FormatTime(unixMs)
}

// Beginning extracts the method and the path with its query from the first bytes of an encoded
// wire.StoredRequest. It is the former name of ParseRequestPrefix.
//
// Deprecated: Use ParseRequestPrefix.
func Beginning(stored []byte) (method, path string) {
	return ParseRequestPrefix(stored)
}

// LineOf converts the queue's description of a call to a Line. It is the former name of NewLine.
//
// Deprecated: Use NewLine.
func LineOf(id callid.ID, c *wire.Call) Line {
	return NewLine(id, c)
}

// StatusOf converts the queue's description of a call to a Status. It is the former name of NewStatus.
//
// Deprecated: Use NewStatus.
func StatusOf(id callid.ID, c *wire.Call) Status {
	return NewStatus(id, c)
}
