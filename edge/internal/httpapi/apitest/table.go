package apitest

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// FunctionTable is a fake httpapi.FunctionTable. The zero value is complete.
type FunctionTable struct {
	NotSynced      bool
	WorkersKnownAt time.Time // until then, the table may lack the functions of workers
}

// Synced implements httpapi.FunctionTable.
func (t *FunctionTable) Synced() bool { return !t.NotSynced }

// WaitSynced returns at once.
func (t *FunctionTable) WaitSynced(context.Context) error { return nil }

// Get finds only the record which says that the workers are unknown.
func (t *FunctionTable) Get(name string) (*functiontable.Entry, bool) {
	if name == wire.WorkersUnknownRecord && time.Now().Before(t.WorkersKnownAt) {
		return &functiontable.Entry{}, true
	}
	return nil, false
}
