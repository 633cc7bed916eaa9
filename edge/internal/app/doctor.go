package app

import (
	"github.com/slimfaas/slimfaas/edge/internal/doctor"
)

func (a *App) newDoctor() *doctor.Doctor {
	return &doctor.Doctor{
		Edge:          a.clusterEdge,
		HealthChecker: a.monitors.health,
		Functions:     a.functions,
		Queue:         a.queueClient,
		Bus:           a.bus,
		Projects:      a.projects,
	}
}
