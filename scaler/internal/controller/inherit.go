package controller

import (
	"bytes"
	"context"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// inheritWithin bounds the reading of the previous leader's table. The call is local, and a new
// leader should not be late.
const inheritWithin = time.Second

// inherit tells the set of workloads which function had which host name under the previous leader,
// so that an older function cannot take the name of another when the leader changes. Without an
// answer the names go by what this scaler has seen itself. The workers are inherited, too.
func (t *term) inherit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inheritWithin)
	defer cancel()
	owners := map[string]string{}
	var workers []*wire.FunctionRecord
	for page, err := range t.Table(ctx, nil) {
		if err != nil {
			t.Log.Warn("could not read which function has which host name; of two that want one the older may get it", "err", err)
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
