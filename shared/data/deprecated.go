package data

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Name is the former name of TableName.
//
// Deprecated: Use TableName.
func Name(t wire.DataTable) string {
	return TableName(t)
}

// LastEnd is the former name of MaxExpiryUnixMs.
//
// Deprecated: Use MaxExpiryUnixMs.
const LastEnd = MaxExpiryUnixMs

// End is the former name of ExpiresAt.
//
// Deprecated: Use ExpiresAt.
func (l ListEntry) End() time.Time {
	return l.ExpiresAt()
}

// Ending is the former name of ExpiringItem.
//
// Deprecated: Use ExpiringItem.
type Ending = ExpiringItem

// Older is the former name of ReasonOutdatedQueue.
//
// Deprecated: Use ReasonOutdatedQueue.
const Older = ReasonOutdatedQueue

// Unknown is the former name of OutcomeUnknown.
//
// Deprecated: Use OutcomeUnknown.
func Unknown(keyed bool) problem.Problem {
	return OutcomeUnknown(keyed)
}

// MaxValue is the former name of MaxValueBytes.
//
// Deprecated: Use MaxValueBytes.
const MaxValue = MaxValueBytes

// MaxID is the former name of MaxIDLength.
//
// Deprecated: Use MaxIDLength.
const MaxID = MaxIDLength

// Reserved is the former name of IsReservedID.
//
// Deprecated: Use IsReservedID.
func Reserved(id string) bool {
	return IsReservedID(id)
}

// Listed is the former name of ListEntry.
//
// Deprecated: Use ListEntry.
type Listed = ListEntry

// Ticks is the former name of UnixMsToTicks.
//
// Deprecated: Use UnixMsToTicks.
func Ticks(unixMs int64) int64 {
	return UnixMsToTicks(unixMs)
}

// Sum is the former name of TableUsage.
//
// Deprecated: Use TableUsage.
type Sum = TableUsage
