package controller

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// PublishJobAddresses publishes the addresses of a job's runs in the function table, by run name. Edges
// treat a caller at such an address as they treat a replica of a function in the same namespace.
// Without addresses the job leaves the table. The error is ErrNotLeading if this scaler does not
// lead, or ctx has ended.
func (c *Controller) PublishJobAddresses(ctx context.Context, name, namespace string, runs []*wire.Replica) error {
	return c.runInTerm(ctx, queueSnapshot{}, func(t *term) {
		name := job.TablePrefix + name
		if len(runs) == 0 {
			if record := t.Publisher.Delete(time.Now(), name); record != nil {
				t.announceRecord(record)
			}
			return
		}
		record := &wire.FunctionRecord{
			Name: name, Namespace: namespace, Kind: "Job", Replicas: runs,
			Specification: function.Encode(function.Default()),
		}
		if record, changed := t.Publisher.Set(record); changed {
			t.announceRecord(record)
		}
	})
}
