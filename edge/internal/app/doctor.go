package app

import (
	"github.com/slimfaas/slimfaas/edge/internal/doctor"
)

func (a *App) newDoctor() *doctor.Doctor {
	settings := &a.options.Access
	return &doctor.Doctor{
		HasDefaultCors: settings.CorsByDefault && !settings.corsIsExplicit && !settings.StrictOrigins,
		Edge:           a.clusterEdge,
		HealthChecker:  a.monitors.health,
		Functions:      a.functions,
		Queue:          a.queueClient,
		Bus:            a.bus,
		Projects:       a.projects,
	}
}
