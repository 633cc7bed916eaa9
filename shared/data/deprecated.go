package data

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Name returns the segment of a /data path that names the table t: sets, hashsets or files. It is the former
// name of TableName.
//
// Deprecated: Use TableName.
func Name(t wire.DataTable) string {
	return TableName(t)
}

// LastEnd is the latest expiry time of an item, the end of the year 9999, in Unix milliseconds. It is the
// former name of MaxExpiryUnixMs.
//
// Deprecated: Use MaxExpiryUnixMs.
const LastEnd = MaxExpiryUnixMs

// End returns when the item expires, or the zero time if it never does. It is the former name of ExpiresAt.
//
// Deprecated: Use ExpiresAt.
func (l Listed) End() time.Time {
	return l.ExpiresAt()
}

// Ending is an item with an expiry time. It is the former name of ExpiringItem.
//
// Deprecated: Use ExpiringItem.
type Ending = ExpiringItem

// Older is the reason to pass to Unavailable if a queue node still runs a release that has no /data routes.
// It is the former name of ReasonOutdatedQueue.
//
// Deprecated: Use ReasonOutdatedQueue.
const Older = ReasonOutdatedQueue

// Unknown returns the error response for a write that may or may not have been applied. keyed tells whether
// the write had an Idempotency-Key header. It is the former name of OutcomeUnknown.
//
// Deprecated: Use OutcomeUnknown.
func Unknown(keyed bool) problem.Problem {
	return OutcomeUnknown(keyed)
}

// MaxValue is the size limit of a stored value, in bytes. It is the former name of MaxValueBytes.
//
// Deprecated: Use MaxValueBytes.
const MaxValue = MaxValueBytes

// MaxID is the length limit of an item's ID. It is the former name of MaxIDLength.
//
// Deprecated: Use MaxIDLength.
const MaxID = MaxIDLength

// Reserved reports whether id is one of the file IDs that SlimFaas for .NET uses internally. It is the former
// name of IsReservedID.
//
// Deprecated: Use IsReservedID.
func Reserved(id string) bool {
	return IsReservedID(id)
}

// Ticks converts Unix milliseconds to .NET ticks, which are units of 100 ns since the year 1. It is the
// former name of UnixMsToTicks.
//
// Deprecated: Use UnixMsToTicks.
func Ticks(unixMs int64) int64 {
	return UnixMsToTicks(unixMs)
}

// Sum is the number and total size of the items in one table. It is the former name of TableUsage.
//
// Deprecated: Use TableUsage.
type Sum = TableUsage
