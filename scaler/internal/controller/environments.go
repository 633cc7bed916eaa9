package controller

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// syncEnvironments updates the records that say which pods belong to which environment, and returns those that changed.
func (t *leaderTerm) syncEnvironments(now time.Time) []*wire.FunctionRecord {
	lister, ok := t.Orchestrator.(orchestrator.EnvironmentLister)
	if !ok {
		return nil
	}
	before := t.publishedEnvironments
	t.publishedEnvironments = lister.Environments()
	return t.Publisher.SetEnvironments(now, before, t.publishedEnvironments)
}
