package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// currentListeners returns the listeners of the edges whose state is known and recent.
func currentListeners(loads *demand.Loads, now time.Time) []demand.EdgeListeners {
	return slices.DeleteFunc(loads.Listeners(), func(edge demand.EdgeListeners) bool {
		return (!edge.HasFullReport && edge.Report == nil) || now.Sub(edge.ReceivedAt) > demand.MaxReportAge
	})
}

// PortFailures returns a warning for each granted port of f that an edge could not open.
func (c *Controller) PortFailures(f *workload.Function) []string {
	if len(f.Ports) == 0 {
		return nil
	}
	return portFailures(f, currentListeners(c.EdgeLoads, time.Now()))
}

// portFailures returns a warning for each granted port of f that an edge could not open. It quotes the first such
// edge, and counts the others.
func portFailures(f *workload.Function, edges []demand.EdgeListeners) (warnings []string) {
	for _, port := range f.Ports {
		var names []string
		var reason string
		for _, edge := range edges {
			failure := findPortError(edge.Report.GetFailed(), port.Port)
			if failure == nil {
				continue
			}
			names = append(names, edge.Edge.Name)
			if reason == "" {
				reason = failure.GetReason()
			}
		}
		switch len(names) {
		case 0:
		case 1:
			warnings = append(warnings, port.Warning(fmt.Sprintf("%s (on %s)", reason, names[0])))
		default:
			warnings = append(warnings, port.Warning(fmt.Sprintf("%s (on %s and %d more)", reason, names[0], len(names)-1)))
		}
	}
	return warnings
}

func findPortError(portErrors []*wire.PortError, port int) *wire.PortError {
	i := slices.IndexFunc(portErrors, func(e *wire.PortError) bool { return int(e.GetPort()) == port })
	if i < 0 {
		return nil
	}
	return portErrors[i]
}

// explainPorts adds the state of a function's ports to its explanation.
func (t *leaderTerm) explainPorts(e *statusview.Explanation, now time.Time, f *workload.Function) {
	if len(f.Ports) == 0 {
		return
	}
	edges := currentListeners(t.EdgeLoads, now)
	e.Warnings = append(e.Warnings, portFailures(f, edges)...)
	for _, port := range portview.FromGrants(publisher.BuildGrants(f.Ports)) {
		status := statusview.PortStatus{Port: port, OpenOn: []string{}, ClosedOn: []string{}}
		var unaware []string
		for _, edge := range edges {
			if edge.IsListening(port.Port) {
				status.OpenOn = append(status.OpenOn, edge.Edge.Name)
				continue
			}
			status.ClosedOn = append(status.ClosedOn, edge.Edge.Name)
			if findPortError(edge.Report.GetFailed(), port.Port) == nil {
				unaware = append(unaware, edge.Edge.Name)
			}
		}
		e.Ports = append(e.Ports, status)
		if len(unaware) > 0 {
			e.Warnings = append(e.Warnings, fmt.Sprintf(
				"the port %s is not open on %s; wait for the edges that are starting or stopping",
				port, strings.Join(unaware, ", ")))
		}
		if warning := describeLastDrop(port, edges, now); warning != "" {
			e.Warnings = append(e.Warnings, warning)
		}
	}
}

// describeLastDrop describes the latest connection to a port that an edge closed without forwarding it, or
// returns "" if there is none.
func describeLastDrop(port portview.Port, edges []demand.EdgeListeners, now time.Time) (warning string) {
	const maxAgeMs = uint64(24 * time.Hour / time.Millisecond) // prevents an overflow
	var latestAge time.Duration
	for _, edge := range edges {
		dropped := findPortError(edge.Report.GetDropped(), port.Port)
		if dropped == nil {
			continue
		}
		age := max(now.Sub(edge.ReportedAt), 0) + time.Duration(min(dropped.GetAgeMs(), maxAgeMs))*time.Millisecond
		if warning == "" || age < latestAge {
			latestAge = age
			warning = fmt.Sprintf("%s closed a connection to %s %s ago: %s",
				edge.Edge.Name, port, userinput.FormatDuration(age.Round(time.Second)), dropped.GetReason())
		}
	}
	return warning
}
