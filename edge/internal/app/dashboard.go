package app

import (
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// monitors are the consumers of dashboard collectors.
type monitors struct {
	feed   *dashboard.Feed
	health *dashboard.HealthChecker // for the overview and `slimfaas doctor`
	scrape *dashboard.HealthChecker // for metrics
}

func (a *App) newMonitors() monitors {
	collector := a.newDashboardCollector(access.AnyOperator())
	return monitors{
		feed:   dashboard.NewFeed(collector.Collect, collector.Poll),
		health: dashboard.NewHealthChecker(a.newDashboardCollector(access.AnyOperator())),
		scrape: a.newScrapeChecker(),
	}
}

// newDashboardCollector returns a dashboard collector. A collector is stateful, so each consumer needs its own.
func (a *App) newDashboardCollector(viewer *access.Principal) *dashboard.Collector {
	options := a.options
	return &dashboard.Collector{
		EdgeName:      options.Name,
		Version:       telemetry.Version,
		StartedAt:     time.Now(),
		Functions:     a.functions,
		FunctionTable: a.functionTable,
		Edge:          a.clusterEdge,
		Roster:        a.edgeRoster,
		Waker:         a.waker,
		Queue:         a.queueClient,
		Projects:      a.projects,
		Viewer:        viewer,
		Listeners: dashboard.Listeners{
			Public:       a.publicListener(),
			InternalPort: a.localInternalPort(),
		},
	}
}

// newScrapeChecker returns the health checker for metrics. Every edge is scraped, so asking the others for all their
// load would cost edges² × functions.
func (a *App) newScrapeChecker() *dashboard.HealthChecker {
	collector := a.newDashboardCollector(nil) // anyone may read metrics
	collector.QueriesLoad = true
	return dashboard.NewHealthChecker(collector)
}
