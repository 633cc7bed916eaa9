package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// syncServices passes the uninstall hook's request for a handover to the orchestrator, and puts the state of the routed
// Services into the function table, where the hook reads it. It returns the record if that has changed.
func (t *leaderTerm) syncServices(now time.Time) *wire.FunctionRecord {
	router, ok := t.Orchestrator.(orchestrator.ServiceRouter)
	if !ok {
		return nil
	}
	if !t.queueState.readAt.IsZero() {
		handover := t.queueState.handover
		if stage, _ := t.keepAwakeStage(now); stage == decide.KeepAwakeOff {
			handover = override.Handover{} // it may be left from an earlier installation
		}
		router.SetHandover(handover)
	}
	services := router.RoutedServices()
	if slices.Equal(services, t.publishedServices) {
		return nil
	}
	t.publishedServices = services
	return t.Publisher.SetServices(now, services)
}
