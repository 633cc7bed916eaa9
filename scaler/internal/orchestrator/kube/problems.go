package kube

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// reportedProblems is what the leader last checked for warning Events on one workload.
type reportedProblems struct {
	uid          string
	annotations  map[string]string
	startFailure string
}

// reportProblems records warning Events for a workload's new problems, if this scaler leads. The caller holds mu.
func (d *Driver) reportProblems(r ref) {
	if d.reported == nil {
		return
	}
	o := d.view.objects[r]
	if o == nil || len(o.annotations) == 0 {
		delete(d.reported, r)
		return
	}
	before := d.reported[r]
	if before.uid != o.uid {
		before = reportedProblems{}
	}
	if !maps.Equal(before.annotations, o.annotations) {
		if problems := annotationProblems(d.view.functionName(r), o.annotations); problems != "" {
			d.recordEvent(o, corev1.EventTypeWarning, reasonInvalidAnnotations, problems)
		}
	}
	failure := d.view.startFailure(o)
	if failure != "" && failure != before.startFailure {
		d.recordEvent(o, corev1.EventTypeWarning, reasonFailedStart, failure)
	}
	d.reported[r] = reportedProblems{uid: o.uid, annotations: o.annotations, startFailure: failure}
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
func (v *view) startFailure(o *object) string {
	if o.replicas == 0 || !function.IsFunction(o.annotations) {
		return ""
	}
	if refusal := cmp.Or(o.refusal, v.refusals[o.ref]); refusal != "" {
		return refusal
	}
	members := v.podsByOwner[o.ref]
	for _, name := range slices.Sorted(maps.Keys(members)) {
		pod := members[name].pod
		state, detail, unschedulable := podPhase(pod, nil, false)
		if state == orchestrator.Pending && (unschedulable || stuckReason(pod) != "") {
			return "Pod " + name + ": " + detail
		}
	}
	return ""
}
