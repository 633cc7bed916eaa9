package table

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Changed is the former name of OnChange.
//
// Deprecated: Use OnChange.
func (t *Table) Changed(f func(*Entry)) (stop func()) {
	return t.OnChange(f)
}

// Since is the former name of RecordsSince.
//
// Deprecated: Use RecordsSince.
func (t *Table) Since(version *wire.Version) []*wire.FunctionRecord {
	return t.RecordsSince(version)
}

// Forget is the former name of PurgeDeletions.
//
// Deprecated: Use PurgeDeletions.
func (t *Table) Forget(age time.Duration) int {
	return t.PurgeDeletions(age)
}
