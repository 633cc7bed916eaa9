package publisher

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// servicesRecord is named like the record of a job, which no release takes for a function. No job can have the name.
const servicesRecord = job.FunctionKeyPrefix + "/services"

// SetServices updates the record that lists the routed Services, and returns it. The result may be nil.
func (p *Publisher) SetServices(now time.Time, services []orchestrator.ServiceStatus) *wire.FunctionRecord {
	if len(services) == 0 {
		return p.Delete(now, servicesRecord)
	}
	record := &wire.FunctionRecord{Name: servicesRecord, Specification: function.Encode(function.Default())}
	for _, service := range services {
		record.Services = append(record.Services, BuildService(service))
	}
	record, _ = p.Set(record)
	return record
}

// BuildService converts the status of a Service to its form on the wire.
func BuildService(s orchestrator.ServiceStatus) *wire.RoutedService {
	return &wire.RoutedService{Name: s.Name, Problem: s.Problem, Remedy: s.Remedy, HandoverUnixMs: s.HandoverSince}
}
