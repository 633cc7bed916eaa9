package callview

import (
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Instant is the former name of FormatTime.
//
// Deprecated: Use FormatTime.
func Instant(unixMs int64) *string {
	return FormatTime(unixMs)
}

// Beginning is the former name of ParseRequestPrefix.
//
// Deprecated: Use ParseRequestPrefix.
func Beginning(stored []byte) (method, path string) {
	return ParseRequestPrefix(stored)
}

// LineOf is the former name of NewLine.
//
// Deprecated: Use NewLine.
func LineOf(id callid.ID, c *wire.Call) Line {
	return NewLine(id, c)
}

// StatusOf is the former name of NewStatus.
//
// Deprecated: Use NewStatus.
func StatusOf(id callid.ID, c *wire.Call) Status {
	return NewStatus(id, c)
}
