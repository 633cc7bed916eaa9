package kube

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// problemCheckState is what reportProblems saw of one workload (a Deployment or StatefulSet) last time. It
// prevents the same warning Event from being recorded at every change.
type problemCheckState struct {
	uid            string
	annotations    map[string]string
	startFailure   string
	closedServices string
}

// reportProblems records warning Events for a workload's new problems, if this scaler is the leader. The
// caller holds d.mu.
func (d *Driver) reportProblems(r workloadRef) {
	if d.lastProblemCheck == nil {
		return
	}
	o := d.cluster.workloads[r]
	if o == nil || (len(o.annotations) == 0 && d.cluster.routing.describeClosedServices(o) == "") {
		delete(d.lastProblemCheck, r)
		return
	}
	lastCheck := d.lastProblemCheck[r]
	if lastCheck.uid != o.uid {
		lastCheck = problemCheckState{}
	}
	if !maps.Equal(lastCheck.annotations, o.annotations) {
		annotations := new(function.Namespace).WithHosts(r.name, r.namespace, o.annotations)
		if problems := annotationProblems(d.cluster.functionName(r), annotations); problems != "" {
			d.events.Record(o.reference(), corev1.EventTypeWarning, reasonInvalidAnnotations, problems)
		}
	}
	failure := d.cluster.startFailure(o)
	if failure != "" && failure != lastCheck.startFailure {
		d.events.Record(o.reference(), corev1.EventTypeWarning, reasonFailedStart, failure)
	}
	closed := d.cluster.routing.describeClosedServices(o)
	if closed != "" && closed != lastCheck.closedServices {
		d.events.Record(o.reference(), corev1.EventTypeWarning, reasonServiceClosed, closed)
	}
	d.lastProblemCheck[r] = problemCheckState{
		uid:            o.uid,
		annotations:    o.annotations,
		startFailure:   failure,
		closedServices: closed,
	}
}

// annotationProblems lists what is invalid or ignored in the annotations of a function, or of a workload that was
// probably meant to be one.
func annotationProblems(name string, annotations map[string]string) string {
	if !function.IsFunction(annotations) {
		return function.DiagnoseFunctionAnnotation(annotations)
	}
	_, problems := function.Parse(name, annotations)
	return strings.Join(slices.Concat(problems.Strings(), function.Warnings(name, annotations)), "; ")
}

// startFailure returns why a pod of a function cannot be created, scheduled or run, or "" if nothing is known.
func (cluster *clusterCache) startFailure(o *workloadObject) string {
	if o.replicas == 0 || !function.IsFunction(o.annotations) {
		return ""
	}
	if createError := cmp.Or(o.podCreateError, cluster.podCreateErrors[o.workloadRef]); createError != "" {
		return createError
	}
	pods := cluster.podsByOwner[o.workloadRef]
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		pod := pods[name].pod
		phase, detail, unschedulable := podPhase(pod, nil, false)
		if phase == orchestrator.Pending && (unschedulable || podinfo.StuckReason(pod) != "") {
			return "Pod " + name + ": " + detail
		}
	}
	return ""
}
