package publisher_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestDeletedFunctionKeepsOnlyItsAddressesAndTrust(t *testing.T) {
	t.Parallel()
	p := publisher.New("scaler-0", "")
	p.BeginTerm(1)
	workloads := workload.New(time.Now, slog.New(slog.DiscardHandler))
	web := orchestrator.Workload{
		Key: "shop/Deployment/web", Name: "web", Namespace: "shop",
		Annotations: map[string]string{"SlimFaas/DefaultTrust": "Untrusted", "SlimFaas/Host": "web.example.com"},
		Replicas: []orchestrator.Replica{{Identity: &orchestrator.Identity{
			Addresses: []orchestrator.OwnAddress{{IP: "10.0.0.1", ExpiresAt: time.UnixMilli(7)}},
		}}},
	}
	workloads.DeletedWorkloadChanged(web)
	stopping := workloads.Snapshot()
	record := p.SetDeletedFunctions(time.Now(), nil, stopping)[0]
	spec, _ := function.Decode(record.GetSpecification())
	address := record.GetReplicas()[0].GetIdentity().GetAddresses()[0]
	if record.GetName() != "job/shop/Deployment/web" || record.GetNamespace() != "shop" ||
		spec.DefaultTrust != function.Untrusted || len(spec.HostEntries()) > 0 || address.GetExpiresUnixMs() != 7 {
		t.Errorf("published %v", record)
	}
	web.Replicas = nil
	workloads.DeletedWorkloadChanged(web)
	if got := p.SetDeletedFunctions(time.Now(), stopping, workloads.Snapshot()); len(got) != 1 || !got[0].GetDeleted() {
		t.Errorf("after the last replica: %v", got)
	}
}
