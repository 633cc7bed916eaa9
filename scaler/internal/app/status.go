package app

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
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
	status := statusview.New(a.Name, a.tls, nil)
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
			byFunction[name] = slices.Concat(f.Warnings, a.controller.PortFailures(f), a.triggers.SourceWarnings(name))
			// Unlike the warnings of other drivers, each of the local supervisor's means that a function cannot start.
			if a.ReplicasAreLocal {
				byFunction[name] = append(byFunction[name], f.DriverWarnings...)
			}
		}
		byNamespace := map[string][]follow.Warning{}
		for name, texts := range a.workloads.NamespaceWarnings() {
			for _, text := range texts {
				byNamespace[name] = append(byNamespace[name], follow.Warning{Text: text})
			}
		}
		for name, decision := range a.controller.FollowerDecisions() {
			byNamespace[name] = append(byNamespace[name], decision.Warnings...)
		}
		status.ConfigWarnings = listConfigWarnings(byNamespace, byFunction, a.jobs.ConfigWarnings())
		status.Notes = a.statusNotes(ctx)
		reportVanished(status, a.vanishedFunctions(ctx))
		status.ServiceProblems = a.serviceProblems()
	}
	return &wire.ExplainResponse{Status: status}, nil
}

// listConfigWarnings lists the warnings in order of name, and only counts those beyond maxWarningBytes.
func listConfigWarnings(
	byNamespace map[string][]follow.Warning, byFunction, byJob map[string][]string,
) *wire.ConfigWarnings {
	list, size := &wire.ConfigWarnings{}, 0
	add := func(warning *wire.ConfigWarning) {
		size += proto.Size(warning)
		if size > maxWarningBytes {
			list.Omitted++
			return
		}
		list.Warnings = append(list.Warnings, warning)
	}
	for _, name := range slices.Sorted(maps.Keys(byNamespace)) {
		for _, warning := range byNamespace[name] {
			add(&wire.ConfigWarning{
				Namespace: name,
				Kind:      warning.Kind,
				Text:      warning.Text,
			})
		}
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
