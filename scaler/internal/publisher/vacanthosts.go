package publisher

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// SetVacantHosts sets [wire.VacantHostsRecord], or deletes it if hosts is empty. It returns the record if it has
// changed.
func (p *Publisher) SetVacantHosts(now time.Time, hosts []string) *wire.FunctionRecord {
	if len(hosts) == 0 {
		return p.Delete(now, wire.VacantHostsRecord)
	}
	record, changed := p.Set(&wire.FunctionRecord{
		Name:          wire.VacantHostsRecord,
		Specification: function.Encode(function.Default()),
		VacantHosts:   hosts,
	})
	if !changed {
		return nil
	}
	return record
}
