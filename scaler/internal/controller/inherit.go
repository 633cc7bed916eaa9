package controller

import (
	"bytes"
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// inheritTimeout bounds reading the previous leader's table. It is short so that it does not delay a new
// leader.
const inheritTimeout = time.Second

// inheritFromTable takes over host name ownership, workers and the keep-awake request from the previous
// leader's table. This prevents an older function from taking another's host name when the leader changes. If
// the table cannot be read, names are assigned from what this scaler has seen itself.
func (t *term) inheritFromTable(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inheritTimeout)
	defer cancel()
	owners := map[string]string{}
	var workers []*wire.FunctionRecord
	for page, err := range t.Table(ctx, nil) {
		if err != nil {
			t.Log.Warn("cannot read host name owners; a contested name may go to the older function", "err", err)
			return
		}
		for _, record := range page.GetRecords() {
			if record.GetKeepAwake() != wire.KeepAwake_KEEP_AWAKE_UNSPECIFIED {
				t.followsKeepAwake = true
			}
			if record.GetKind() == wire.KindWorker {
				workers = append(workers, record)
			}
			if record.GetDeleted() || !bytes.Contains(record.GetSpecification(), []byte(`"Hosts"`)) {
				continue // most functions have no host names, and need no decoding
			}
			if spec, err := function.Decode(record.GetSpecification()); err == nil {
				for _, host := range spec.Hosts {
					owners[host] = record.GetName()
				}
			}
		}
	}
	if len(workers) > 0 {
		t.Workloads.InheritWorkers(workers)
	}
	if len(owners) > 0 {
		t.Workloads.InheritHosts(owners)
	}
}
