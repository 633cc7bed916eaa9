package app

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/procstatus"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// These limits keep a status within wire.MaxBusMessage.
	maxReportedPermissions = 50
	maxWarningBytes        = wire.MaxBusMessage / 2
	maxNoteBytes           = wire.MaxBusMessage / 8
)

// handleStatus returns what this scaler reports to `slimfaas doctor`.
func (a *App) handleStatus(ctx context.Context, _ *wire.ExplainRequest) (*wire.ExplainResponse, error) {
	status := procstatus.New(a.Name, a.tls, nil)
	if reporter, ok := a.Orchestrator.(orchestrator.PermissionReporter); ok {
		status.UsesRbac = true
		missing := reporter.MissingPermissions()
		for _, p := range missing[:min(len(missing), maxReportedPermissions)] {
			status.MissingPermissions = append(status.MissingPermissions, &wire.MissingPermission{
				Resource:  p.Resource,
				Namespace: p.Namespace,
				Impact:    p.Impact,
				Rule:      p.Rule,
			})
		}
	}
	if workloads := a.workloads.Snapshot(); workloads.Synced && a.controller.Epoch() > 0 {
		byFunction := map[string][]string{}
		for name, f := range workloads.Functions {
			byFunction[name] = slices.Concat(f.Warnings, a.controller.PortFailures(f))
		}
		if a.ReplicasAreLocal {
			a.addSupervisorWarnings(ctx, workloads, byFunction)
		}
		status.ConfigWarnings = listConfigWarnings(byFunction, a.jobs.ConfigWarnings())
		status.Notes = a.statusNotes(ctx)
		reportVanished(status, a.vanishedFunctions(ctx))
		status.ServiceProblems = a.serviceProblems()
	}
	return &wire.ExplainResponse{Status: status}, nil
}

// addSupervisorWarnings adds the local supervisor's warnings about functions and helper processes. Unlike those of
// other drivers, each means that a setting is not applied.
func (a *App) addSupervisorWarnings(ctx context.Context, workloads *workload.Snapshot, byName map[string][]string) {
	for name, f := range workloads.Functions {
		byName[name] = append(byName[name], f.DriverWarnings...)
	}
	runner, ok := a.Orchestrator.(orchestrator.HelperRunner)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, agentQueryTimeout)
	defer cancel()
	warnings, _ := runner.HelperWarnings(ctx) // they only add to another response
	for name, warning := range warnings {
		byName[name] = append(byName[name], warning)
	}
}

// listConfigWarnings lists the warnings in order of name, and only counts those beyond maxWarningBytes.
func listConfigWarnings(byFunction, byJob map[string][]string) *wire.ConfigWarnings {
	list, size := &wire.ConfigWarnings{}, 0
	add := func(warning *wire.ConfigWarning) {
		size += proto.Size(warning)
		if size > maxWarningBytes {
			list.Omitted++
			return
		}
		list.Warnings = append(list.Warnings, warning)
	}
	for _, name := range slices.Sorted(maps.Keys(byFunction)) {
		for _, text := range byFunction[name] {
			add(&wire.ConfigWarning{Function: name, Text: text})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byJob)) {
		for _, text := range byJob[name] {
			add(&wire.ConfigWarning{Job: name, Text: text})
		}
	}
	return list
}
