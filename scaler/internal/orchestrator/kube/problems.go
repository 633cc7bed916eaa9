package kube

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// problemReporter records the Events of problems and host names while this scaler leads. It is not safe for concurrent
// use: it compares successive states of the clusterCache, and is called with that cache's lock held.
type problemReporter struct {
	events    *events.Recorder
	lastCheck map[workloadRef]problemCheckState  // nil unless this scaler leads
	hosts     map[string]orchestrator.HostReport // by workloadRef.key
}

// setLeading starts or stops the reports.
func (p *problemReporter) setLeading(leading bool) {
	p.lastCheck = nil
	if leading {
		p.lastCheck = map[workloadRef]problemCheckState{}
	} else {
		p.hosts = nil
	}
}

// ReportHosts implements orchestrator.HostReporter.
func (d *Driver) ReportHosts(byKey map[string]orchestrator.HostReport) {
	d.view.withLatest(func(cluster *clusterCache) {
		p := &d.view.problems
		before := p.hosts
		if maps.Equal(before, byKey) {
			return
		}
		p.hosts = byKey
		for r := range cluster.workloads {
			if key := r.key(); before[key] != byKey[key] {
				p.reportWorkload(cluster, r)
			}
		}
	})
}

// reportAll records the Events of all current problems again.
func (p *problemReporter) reportAll(cluster *clusterCache) {
	clear(p.lastCheck)
	for r := range cluster.workloads {
		p.reportWorkload(cluster, r)
	}
	for _, n := range cluster.namespaces {
		p.reportNamespace(n)
	}
}

// problemCheckState is what reportWorkload saw of one workload (a Deployment or StatefulSet) last time. It
// prevents the same warning Event from being recorded at every change.
type problemCheckState struct {
	uid            string
	annotations    map[string]string
	startFailure   string
	closedServices string
	hosts          orchestrator.HostReport
}

// reportWorkload records warning Events for a workload's new problems, if this scaler is the leader.
func (p *problemReporter) reportWorkload(cluster *clusterCache, r workloadRef) {
	if p.lastCheck == nil {
		return
	}
	o := cluster.workloads[r]
	if o == nil || (len(o.annotations) == 0 && cluster.routing.describeClosedServices(o) == "") {
		delete(p.lastCheck, r)
		return
	}
	lastCheck := p.lastCheck[r]
	if lastCheck.uid != o.uid {
		lastCheck = problemCheckState{}
	}
	namespace := cmp.Or(cluster.namespaces[r.namespace], &orchestrator.Namespace{})
	annotations := namespace.Settings.WithHosts(r.name, r.namespace, o.annotations)
	if !maps.Equal(lastCheck.annotations, annotations) {
		if problems := annotationProblems(cluster.functionName(r), annotations); problems != "" {
			p.events.Record(o.reference(), corev1.EventTypeWarning, reasonInvalidAnnotations, problems)
		}
	}
	failure := cluster.startFailure(o)
	if failure != "" && failure != lastCheck.startFailure {
		p.events.Record(o.reference(), corev1.EventTypeWarning, reasonFailedStart, failure)
	}
	closed := cluster.routing.describeClosedServices(o)
	if closed != "" && closed != lastCheck.closedServices {
		p.events.Record(o.reference(), corev1.EventTypeWarning, reasonServiceClosed, closed)
	}
	hosts := p.hosts[r.key()]
	if hosts.Lost != "" && hosts.Lost != lastCheck.hosts.Lost {
		p.events.Record(o.reference(), corev1.EventTypeWarning, reasonHostLost, hosts.Lost)
	}
	// A name that is served as it was declared needs no Event, unless an earlier one says otherwise.
	isNews := annotations[function.AnnotationHost] != o.annotations[function.AnnotationHost] || lastCheck.hosts.Lost != ""
	if hosts.Served != "" && hosts.Served != lastCheck.hosts.Served && isNews {
		p.events.Record(o.reference(), corev1.EventTypeNormal, reasonHostAssigned, "Serves "+hosts.Served)
	}
	p.lastCheck[r] = problemCheckState{
		uid:            o.uid,
		annotations:    annotations,
		hosts:          hosts,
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

// startFailure returns why a pod of a function cannot be created, scheduled, run or called, or "".
func (cluster *clusterCache) startFailure(o *workloadObject) string {
	if o.replicas == 0 || !function.IsFunction(o.annotations) {
		return ""
	}
	if createError := cmp.Or(o.podCreateError, cluster.podCreateErrors[o.workloadRef]); createError != "" {
		return createError
	}
	pods, hints := cluster.podsByOwner[o.workloadRef], cluster.portHintsFor(o)
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		pod := pods[name].pod
		phase, detail, unschedulable := podPhase(pod, nil, false)
		if phase == orchestrator.Pending && (unschedulable || podinfo.StuckReason(pod) != "") {
			return "Pod " + name + ": " + detail
		}
		if phase != orchestrator.TerminatingOrFailed && hints.chooseTarget(pod).port == 0 {
			return missingPortReason
		}
	}
	return ""
}

// reportNamespace records a warning Event for a Namespace's mistakes, if this scaler is the leader.
func (p *problemReporter) reportNamespace(n *orchestrator.Namespace) {
	mistakes := n.Settings.Mistakes()
	if p.lastCheck == nil || len(mistakes) == 0 {
		return
	}
	p.events.Record(corev1.ObjectReference{
		APIVersion: "v1",
		Kind:       kindNamespace,
		Namespace:  n.Name, // so that `kubectl -n NAME get events` shows it
		Name:       n.Name,
		UID:        types.UID(n.UID),
	}, corev1.EventTypeWarning, reasonInvalidAnnotations, strings.Join(mistakes, "; "))
}
