package kube

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// edgeSilenceTimeout is the age of its last report from which an edge counts as silent.
	edgeSilenceTimeout = wire.FullReportInterval + 500*time.Millisecond
	// edgeProbeTimeout allows for one lost packet.
	edgeProbeTimeout = 1500 * time.Millisecond
	defaultAdminPort = 9090
)

// isSilent reports whether an edge has missed a report. report is zero for an edge that has sent none.
func isSilent(report orchestrator.EdgePorts, now time.Time) bool {
	return now.Sub(report.ReportedAt) > edgeSilenceTimeout
}

// edgeHealth is the result of probing all ready edges. It is zero while none is silent.
type edgeHealth struct {
	failed map[string]bool // by the edge's name
	// isCutOff means that the failures may be this scaler's fault, because it does not reach the queue's majority.
	isCutOff bool
}

// adminPortOf returns the port of an edge's health checks.
func adminPortOf(pod *corev1.Pod) int {
	for _, port := range namedPorts(&pod.Spec) {
		if port.Name == "admin" {
			return int(port.ContainerPort)
		}
	}
	return defaultAdminPort
}

// probeEdgesWhileSilent keeps serviceRouting.probes current until ctx is done. Silence alone says little, because
// the bus may be at fault.
func (sr *serviceRouter) probeEdgesWhileSilent(
	ctx context.Context, readEdgePorts func() map[string]orchestrator.EdgePorts, reachesQueue func(context.Context) bool,
) {
	ticker := notify.NewTicker(routingPollInterval)
	defer ticker.Stop()
	var previous edgeHealth
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		reports := readEdgePorts()
		var edges []edgePod
		sr.view.withCurrent(func(cluster *clusterCache) []workloadRef {
			edges = cluster.routing.edgesToProbe(reports)
			return nil
		})
		probes := edgeHealth{failed: probeEdges(ctx, edges)}
		probes.isCutOff = len(probes.failed) > 0 && !reachesQueue(ctx)
		sr.view.withCurrent(func(cluster *clusterCache) []workloadRef {
			cluster.routing.probes = probes
			return nil
		})
		hasChanged := !maps.Equal(probes.failed, previous.failed) || probes.isCutOff != previous.isCutOff
		if hasChanged && len(probes.failed) > 0 && ctx.Err() == nil {
			sr.log.Warn("edges failed their probe", "edges", slices.Sorted(maps.Keys(probes.failed)),
				"queue_reachable", !probes.isCutOff)
			sr.view.routingChanged.Send()
		}
		previous = probes
	}
}

// edgesToProbe returns all ready edges if any of them is silent, because one may leave a slice only if another is
// known to respond.
func (r *serviceRouting) edgesToProbe(reports map[string]orchestrator.EdgePorts) []edgePod {
	if len(r.ownSlices) == 0 {
		return nil
	}
	var ready []edgePod
	for _, edge := range r.edges {
		if edge.isReady && len(edge.addresses) > 0 {
			ready = append(ready, edge)
		}
	}
	if !slices.ContainsFunc(ready, func(e edgePod) bool { return isSilent(reports[e.name], time.Now()) }) {
		return nil
	}
	return ready
}

// probeEdges returns the names of the edges that do not respond to a health check.
func probeEdges(ctx context.Context, edges []edgePod) (failed map[string]bool) {
	errs := make([]error, len(edges))
	var probes sync.WaitGroup
	for i, edge := range edges {
		probes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, edgeProbeTimeout)
			defer cancel()
			prober := probe.Prober{UserAgent: apiclient.UserAgent}
			errs[i] = prober.Probe(ctx, edge.addresses[0].IP, edge.adminPort, &function.Health{Path: "/health"})
		})
	}
	probes.Wait()
	failed = map[string]bool{}
	for i, err := range errs {
		if err != nil {
			failed[edges[i].name] = true
		}
	}
	return failed
}
