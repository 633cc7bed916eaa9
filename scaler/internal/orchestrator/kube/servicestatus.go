package kube

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const (
	restoreSelector = "Restore its selector and remove " + function.AnnotationTargetFunction
	selectorProblem = "has both a selector and " + function.AnnotationTargetFunction
)

// serviceStatus is what a plan has found out about one Service. See orchestrator.ServiceStatus for the texts.
type serviceStatus struct {
	problem, remedy string
	isClosed        bool
	isHandedOver    bool
}

// diagnose returns the problem of a Service whose slices hold contents, if it has one. target may be nil.
func (r *serviceRouting) diagnose(
	s *routedService, target *workloadObject, contents sliceContents, hasReadyPod bool,
) serviceStatus {
	if target == nil {
		return serviceStatus{
			problem: "names " + s.target.name + ", which is no Deployment or StatefulSet in its namespace",
			remedy:  restoreSelector + ", or correct the name.",
		}
	}
	workload := target.kind + " " + target.name
	isInvalid := target.directAccessRefusal == invalidFunctionRefusal
	refusal := cmp.Or(target.directAccessRefusal, "is not a function")
	mustBeClosed := !contents.pods && (!contents.edges || isInvalid)
	switch {
	case mustBeClosed && len(r.leftoversOf(s.objectName)) > 0:
		return serviceStatus{
			problem: "keeps endpoints that bypass the edges and that nothing updates, although " + workload + " " + refusal,
			remedy:  restoreSelector + ", or make " + target.name + " a valid function.",
		}
	case mustBeClosed && contents.edges:
		return serviceStatus{
			isClosed: true,
			problem:  "stays closed to direct connections and wakes nothing, because " + workload + " " + invalidFunctionRefusal,
			remedy:   restoreSelector + ", or correct the function's annotations.",
		}
	case mustBeClosed:
		status := serviceStatus{
			isClosed: true,
			problem:  "stays closed, because " + workload + " " + refusal,
			remedy:   restoreSelector + ", once its pods may be reached without the edges' access rules.",
		}
		if !contents.handOver {
			status.remedy += " To keep those, make " + target.name + " a valid function."
		}
		return status
	case contents.handOver && !hasReadyPod:
		return serviceStatus{
			problem: "has no endpoints, because " + workload + " has no ready pod",
			remedy:  restoreSelector + ".",
		}
	case contents.handOver:
		return serviceStatus{}
	case function.IsFunction(target.annotations) && r.leadsToPods(s):
		return serviceStatus{
			problem: "still leads directly to the pods of " + workload + ", which stays awake",
			remedy:  "If this lasts, `slimfaas explain` says why a port of the function is not open.",
		}
	case len(r.leftoversOf(s.objectName)) > 0:
		return serviceStatus{
			problem: "keeps endpoints that nothing updates, because " + workload + " is not a function",
			remedy:  restoreSelector + ", or make " + target.name + " a function.",
		}
	}
	return serviceStatus{}
}

// describeClosedServices returns the message of the Event about o's closed Services, or "".
func (r *serviceRouting) describeClosedServices(o *workloadObject) string {
	var messages []string
	for _, s := range r.byTarget[objectName{o.namespace, o.name}] {
		if status := r.statuses[s.objectName]; status.isClosed {
			messages = append(messages, "Service "+s.name+" "+status.problem+". "+status.remedy)
		}
	}
	return strings.Join(messages, " ")
}

// setHandover stores the handover, and starts a pass if it has changed.
func (sr *serviceRouter) setHandover(handover override.Handover) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	if sr.handover == nil || *sr.handover != handover {
		sr.view.routingChanged.Send()
	}
	sr.handover = &handover
}

// routedServices returns the Services' statuses as of the last pass.
func (sr *serviceRouter) routedServices() []orchestrator.ServiceStatus {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	return sr.routed
}

// listWithSelector returns the result of ServicesWithSelector.
func (r *serviceRouting) listWithSelector() (list []orchestrator.ServiceStatus) {
	for _, s := range r.services {
		if s.hasSelector {
			list = append(list, orchestrator.ServiceStatus{
				Name:    s.namespace + "/" + s.name,
				Problem: selectorProblem + ", so it is not routed and the idle timeout of " + s.target.name + " does not apply",
				Remedy:  "Remove one of them. If a chart sets the selector, see docs/guides/kubernetes-applications.md.",
			})
		}
	}
	slices.SortFunc(list, func(a, b orchestrator.ServiceStatus) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// selectorReason returns why o must stay awake if a Service that names it still has a selector, and otherwise "".
func (r *serviceRouting) selectorReason(o *workloadObject) string {
	for _, s := range r.byTarget[objectName{o.namespace, o.name}] {
		if s.hasSelector {
			return "Service " + s.name + " " + selectorProblem + ", so its callers could not wake it; remove one of them"
		}
	}
	return ""
}

// publishStatuses stores the result of a pass over the slices, and republishes the workloads for which it changed.
func (sr *serviceRouter) publishStatuses(plan slicePlan, failures map[objectName]sliceFailure) {
	reasons := map[objectName]string{}
	maps.Copy(reasons, plan.shortages)
	for _, failure := range failures {
		reasons[failure.service] = max(reasons[failure.service], failure.reason) // the same one in every pass
	}
	if plan.statuses == nil {
		return
	}
	var listed []orchestrator.ServiceStatus
	isCurrent := false
	sr.view.withCurrent(func(cluster *clusterCache) (changed []workloadRef) {
		r := &cluster.routing
		oldReasons := r.sliceErrors
		oldStatuses := r.statuses
		r.sliceErrors = reasons
		r.statuses = plan.statuses
		for service := range r.services {
			if oldReasons[service] != reasons[service] || oldStatuses[service] != plan.statuses[service] {
				changed = append(changed, r.targetsOf(service)...)
			}
		}
		listed = r.listStatuses(failures)
		isCurrent = true
		return changed
	})
	if isCurrent {
		sr.mu.Lock()
		sr.routed = listed
		sr.mu.Unlock()
	}
}

// listStatuses returns the result of RoutedServices.
func (r *serviceRouting) listStatuses(failures map[objectName]sliceFailure) (list []orchestrator.ServiceStatus) {
	isRefused := map[objectName]bool{}
	for _, failure := range failures {
		isRefused[failure.service] = isRefused[failure.service] || !failure.retryAt.IsZero()
	}
	for name, s := range r.services {
		if s.hasSelector {
			continue
		}
		status := r.statuses[name]
		listed := orchestrator.ServiceStatus{
			Name:    name.namespace + "/" + name.name,
			Problem: status.problem,
			Remedy:  status.remedy,
		}
		if reason := cmp.Or(r.refusalOf(s), r.sliceErrors[name]); reason != "" {
			listed.Problem = "cannot be routed: " + reason
			listed.Remedy = "Correct this, or restore the Service's selector."
		}
		isFinal := status.isHandedOver || isRefused[name] || r.refusalOf(s) != ""
		if r.handover != nil && isFinal {
			listed.HandoverSince = r.handover.Since
		}
		list = append(list, listed)
	}
	slices.SortFunc(list, func(a, b orchestrator.ServiceStatus) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
