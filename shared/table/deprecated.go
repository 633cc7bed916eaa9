package table

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Changed calls f with the new entry after each change of the table, until stop is called. It is the former
// name of OnChange.
//
// Deprecated: Use OnChange.
func (t *Table) Changed(f func(*Entry)) (stop func()) {
	return t.OnChange(f)
}

// Since returns the records newer than version, or all if version is nil, oldest first. It is the former name
// of RecordsSince.
//
// Deprecated: Use RecordsSince.
func (t *Table) Since(version *wire.Version) []*wire.FunctionRecord {
	return t.RecordsSince(version)
}

// Forget removes the records of deleted functions that are older than age, and returns how many. It is the
// former name of PurgeDeletions.
//
// Deprecated: Use PurgeDeletions.
func (t *Table) Forget(age time.Duration) int {
	return t.PurgeDeletions(age)
}
