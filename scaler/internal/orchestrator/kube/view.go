package kube

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Kinds of workloads, as Kubernetes and /status-function write them.
const (
	deployment  = "Deployment"
	statefulSet = "StatefulSet"
)

// ref names one workload.
type ref struct{ namespace, kind, name string }

func (r ref) key() string { return r.namespace + "/" + r.kind + "/" + r.name }

// object holds the fields of a Deployment or StatefulSet that the driver uses. It is immutable once it is in
// the view.
type object struct {
	ref
	uid             string
	generation      int64
	resourceVersion string
	replicas        int
	annotations     map[string]string
	created         time.Time
	// progressDeadline is 0 if the workload has none.
	progressDeadline time.Duration
	ordered          bool // a StatefulSet that starts its pods one at a time
	// deletesVolumes is true for a StatefulSet whose claims Kubernetes deletes when it is scaled down.
	deletesVolumes bool
	ownership      replicasOwnership
	dotnetImage    string // set if the workload is SlimFaas for .NET
	podLabels      map[string]string
	requests       podRequests // of one pod
	refusal        string      // see deploymentRefusal; always empty for a StatefulSet
	// containers and previousContainers are the container names in the current and the previous template.
	// Pods of both exist during a rollout.
	containers, previousContainers []string

	templateHash string
}

// revision returns a version that changes with the object's spec but not with its status. A rollout changes
// it too, which a scaling decision must notice.
func (o *object) revision() orchestrator.Revision {
	return orchestrator.Revision(o.uid[:min(len(o.uid), 8)] + "." + strconv.FormatInt(o.generation, 10))
}

func (o *object) scaleState() orchestrator.Scaled {
	return orchestrator.Scaled{Wanted: o.replicas, Revision: o.revision()}
}

// noScaleDownReason returns why the object's replicas must never be lowered, or "" if they may be.
func (o *object) noScaleDownReason() string {
	if !o.deletesVolumes {
		return ""
	}
	return function.VolumeProtection(o.annotations)
}

// autoscaler holds the fields of a HorizontalPodAutoscaler that the driver uses.
type autoscaler struct {
	name        string
	target      ref
	minReplicas int
	keda        bool // owned by a KEDA ScaledObject
}

// trackedPod is a pod together with its owner and readiness history.
type trackedPod struct {
	pod       *corev1.Pod
	owner     ref
	lastReady *corev1.Pod // the pod when it was last seen ready, or nil
}

// view is the in-memory state of all watched objects. Methods that change it return the affected workloads.
// It is not safe for concurrent use.
type view struct {
	namespace          string // empty if several are watched; function names then include the namespace
	objects            map[ref]*object
	pods               map[string]*trackedPod // by namespace/name
	podsByOwner        map[ref]map[string]*trackedPod
	autoscalers        map[string]*autoscaler // by namespace/name
	autoscalerByTarget map[ref]*autoscaler
	dotnetInstalls     map[string]string         // name of the SlimFaas for .NET StatefulSet, by namespace
	services           map[string][]*servicePort // by namespace/name
	servicesByLabel    map[string][]*servicePort // by serviceIndexKey
	refusals           map[ref]string            // why a StatefulSet's pods are refused, from its Events
	servicesForbidden  map[string]bool           // namespaces whose Services may not be read; "" means all
	markingForbidden   map[string]bool           // likewise for setting the pod deletion cost
	ownRequests        map[string]podRequests    // of SlimFaas's own running pods, by name
	changes            map[ref][]replicaChange   // the last changes of each function's replicas, oldest first
	// unscalable holds owners that cannot be scaled, by namespace/name of their annotated pods.
	unscalable     map[string]ref
	onMisannotated func(r ref, why string) // optional; called if SlimFaas/Function looks mistyped
}

func newView(namespace string) *view {
	return &view{
		namespace: namespace, objects: map[ref]*object{}, pods: map[string]*trackedPod{},
		podsByOwner: map[ref]map[string]*trackedPod{},
		autoscalers: map[string]*autoscaler{}, autoscalerByTarget: map[ref]*autoscaler{}, dotnetInstalls: map[string]string{},
		services: map[string][]*servicePort{}, servicesByLabel: map[string][]*servicePort{},
		servicesForbidden: map[string]bool{}, markingForbidden: map[string]bool{}, refusals: map[ref]string{},
		ownRequests: map[string]podRequests{}, changes: map[ref][]replicaChange{}, unscalable: map[string]ref{},
	}
}

// functionName returns the name under which a workload is called.
func (v *view) functionName(r ref) string {
	if v.namespace == "" {
		return r.name + "." + r.namespace
	}
	return r.name
}

// findFunction returns the workload behind a function name, or nil. A Deployment takes precedence over a
// StatefulSet of the same name.
func (v *view) findFunction(name string) *object {
	namespace := v.namespace
	if namespace == "" {
		at := strings.LastIndexByte(name, '.') // a namespace has no dot
		if at < 0 {
			return nil
		}
		name, namespace = name[:at], name[at+1:]
	}
	for _, kind := range []string{deployment, statefulSet} {
		if o := v.objects[ref{namespace, kind, name}]; o != nil && function.IsFunction(o.annotations) {
			return o
		}
	}
	return nil
}

// relevantAnnotations merges the SlimFaas/ and prometheus.io/ annotations of an object and of its pod
// template. The template takes precedence; it is where SlimFaas for .NET reads them.
func relevantAnnotations(own, template map[string]string) map[string]string {
	all := map[string]string{}
	for _, from := range []map[string]string{own, template} {
		for key, value := range from {
			if strings.HasPrefix(key, "SlimFaas/") || strings.HasPrefix(key, "prometheus.io/") {
				all[key] = value
			}
		}
	}
	return all
}

func replicasOrDefault(n *int32) int {
	if n == nil {
		return 1 // the API server's default
	}
	return int(*n)
}

func objectFromDeployment(d *appsv1.Deployment) *object {
	o := &object{
		ref: ref{d.Namespace, deployment, d.Name}, uid: string(d.UID), generation: d.Generation,
		resourceVersion: d.ResourceVersion,
		replicas:        replicasOrDefault(d.Spec.Replicas),
		annotations:     relevantAnnotations(d.Annotations, d.Spec.Template.Annotations),
		created:         d.CreationTimestamp.Time, refusal: deploymentRefusal(d), requests: requestsOf(&d.Spec.Template.Spec),
		podLabels: d.Spec.Template.Labels, containers: containerNames(d.Spec.Template.Spec.Containers),
		templateHash: templateHash(&d.Spec.Template),
		ownership:    readReplicasOwnership(&d.ObjectMeta),
	}
	if deadline := d.Spec.ProgressDeadlineSeconds; deadline != nil {
		o.progressDeadline = time.Duration(*deadline) * time.Second
	}
	return o
}

func containerNames(containers []corev1.Container) (names []string) {
	for i := range containers {
		names = append(names, containers[i].Name)
	}
	return names
}

func objectFromStatefulSet(s *appsv1.StatefulSet) *object {
	o := &object{
		ref: ref{s.Namespace, statefulSet, s.Name}, uid: string(s.UID), generation: s.Generation,
		resourceVersion: s.ResourceVersion,
		replicas:        replicasOrDefault(s.Spec.Replicas),
		annotations:     relevantAnnotations(s.Annotations, s.Spec.Template.Annotations),
		created:         s.CreationTimestamp.Time, requests: requestsOf(&s.Spec.Template.Spec),
		ordered:   s.Spec.PodManagementPolicy != appsv1.ParallelPodManagement,
		podLabels: s.Spec.Template.Labels, containers: containerNames(s.Spec.Template.Spec.Containers),
		templateHash: templateHash(&s.Spec.Template),
		ownership:    readReplicasOwnership(&s.ObjectMeta),
	}
	if policy := s.Spec.PersistentVolumeClaimRetentionPolicy; policy != nil {
		o.deletesVolumes = policy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType
	}
	for i := range s.Spec.Template.Spec.Containers {
		if image := s.Spec.Template.Spec.Containers[i].Image; isDotnetImage(image) {
			o.dotnetImage = image
		}
	}
	return o
}

// isDotnetImage reports whether image is SlimFaas for .NET, which would compete for the same functions.
func isDotnetImage(image string) bool {
	path, _, _ := strings.Cut(image, "@")
	if at := strings.LastIndexByte(path, ':'); at > strings.LastIndexByte(path, '/') {
		path = path[:at]
	}
	return path == "axaguildev/slimfaas" || strings.HasSuffix(path, "/axaguildev/slimfaas")
}

func autoscalerFromHPA(h *autoscalingv2.HorizontalPodAutoscaler) *autoscaler {
	a := &autoscaler{name: h.Name, minReplicas: replicasOrDefault(h.Spec.MinReplicas)}
	a.target = ref{h.Namespace, h.Spec.ScaleTargetRef.Kind, h.Spec.ScaleTargetRef.Name}
	for i := range h.OwnerReferences {
		a.keda = a.keda || h.OwnerReferences[i].Kind == "ScaledObject"
	}
	return a
}

// putObject stores o unless the view has a newer generation, which happens when a response overtakes the
// watch.
func (v *view) putObject(o *object) (changed []ref) {
	if old := v.objects[o.ref]; v.onMisannotated != nil && (old == nil || old.generation != o.generation) {
		if why := function.DiagnoseFunctionAnnotation(o.annotations); why != "" {
			v.onMisannotated(o.ref, why)
		}
	}
	if old := v.objects[o.ref]; old != nil && old.uid == o.uid {
		if old.generation > o.generation {
			return nil
		}
		v.noteReplicaChange(old, o)
		o.previousContainers = old.previousContainers
		if !slices.Equal(old.containers, o.containers) {
			o.previousContainers = old.containers
		}
	}
	v.objects[o.ref] = o
	changed = append(changed, o.ref)
	if o.dotnetImage != "" && v.dotnetInstalls[o.namespace] == "" {
		v.dotnetInstalls[o.namespace] = o.name
		changed = v.workloadsIn(o.namespace)
	}
	return changed
}

func (v *view) removeObject(r ref) (changed []ref) {
	delete(v.objects, r)
	delete(v.refusals, r)
	delete(v.changes, r)
	if r.kind == statefulSet && v.dotnetInstalls[r.namespace] == r.name {
		delete(v.dotnetInstalls, r.namespace)
		return append(v.workloadsIn(r.namespace), r)
	}
	return []ref{r}
}

func (v *view) workloadsIn(namespace string) (all []ref) {
	for r := range v.objects {
		if r.namespace == namespace {
			all = append(all, r)
		}
	}
	return all
}

func (v *view) putPod(pod *corev1.Pod) []ref {
	key := pod.Namespace + "/" + pod.Name
	owner, owned := podOwner(pod)
	old := v.pods[key]
	defer v.noteUnscalable(pod)
	if !owned {
		return v.removePod(pod.Namespace, pod.Name)
	}
	tracked := &trackedPod{pod: pod, owner: owner}
	if old != nil {
		tracked.lastReady = old.lastReady
	}
	if v.replicaOf(tracked).Phase == orchestrator.Ready {
		tracked.lastReady = pod
	}
	v.pods[key] = tracked
	if v.podsByOwner[owner] == nil {
		v.podsByOwner[owner] = map[string]*trackedPod{}
	}
	v.podsByOwner[owner][pod.Name] = tracked
	if old != nil && old.owner != owner { // the pod name was reused, as when a StatefulSet replaces a Deployment
		delete(v.podsByOwner[old.owner], pod.Name)
		return []ref{owner, old.owner}
	}
	return []ref{owner}
}

func (v *view) removePod(namespace, name string) []ref {
	key := namespace + "/" + name
	delete(v.unscalable, key)
	old := v.pods[key]
	if old == nil {
		return nil
	}
	delete(v.pods, key)
	delete(v.podsByOwner[old.owner], name)
	if len(v.podsByOwner[old.owner]) == 0 {
		delete(v.podsByOwner, old.owner)
	}
	return []ref{old.owner}
}

func (v *view) putAutoscaler(namespace string, a *autoscaler) []ref {
	changed := append(v.removeAutoscaler(namespace, a.name), a.target)
	v.autoscalers[namespace+"/"+a.name] = a
	v.autoscalerByTarget[a.target] = a
	return changed
}

func (v *view) removeAutoscaler(namespace, name string) []ref {
	key := namespace + "/" + name
	old := v.autoscalers[key]
	if old == nil {
		return nil
	}
	delete(v.autoscalers, key)
	if v.autoscalerByTarget[old.target] == old {
		delete(v.autoscalerByTarget, old.target)
	}
	return []ref{old.target}
}

// putService stores a Service. It returns one port each of its old and new version, for workloadsSelectedBy.
func (v *view) putService(s *corev1.Service) []*servicePort {
	changed := v.removeService(s.Namespace, s.Name)
	ports := candidatePorts(s)
	if len(ports) == 0 {
		return changed
	}
	v.services[s.Namespace+"/"+s.Name] = ports
	label := serviceIndexKey(ports[0])
	v.servicesByLabel[label] = append(v.servicesByLabel[label], ports...)
	return append(changed, ports[0])
}

func (v *view) removeService(namespace, name string) []*servicePort {
	key := namespace + "/" + name
	old := v.services[key]
	if len(old) == 0 {
		return nil
	}
	delete(v.services, key)
	label := serviceIndexKey(old[0])
	left := slices.DeleteFunc(v.servicesByLabel[label], func(s *servicePort) bool { return s.name == name })
	v.servicesByLabel[label] = left
	if len(left) == 0 {
		delete(v.servicesByLabel, label)
	}
	return old[:1]
}

// workloadsSelectedBy returns the workloads whose pods one of the Services selects.
func (v *view) workloadsSelectedBy(services []*servicePort) (all []ref) {
	for r, o := range v.objects {
		if slices.ContainsFunc(services, func(s *servicePort) bool {
			return r.namespace == s.namespace && s.selects(o.podLabels)
		}) {
			all = append(all, r)
		}
	}
	return all
}

// serviceIndexKey returns the key for servicesByLabel: the Service's namespace and the first label of its
// selector.
func serviceIndexKey(s *servicePort) string {
	label := slices.Min(slices.Collect(maps.Keys(s.selector)))
	return s.namespace + "/" + label + "=" + s.selector[label]
}

// servicesOf returns the ports of the Services that select a workload's pods, best first.
func (v *view) servicesOf(o *object) (all []*servicePort) {
	for label, value := range o.podLabels {
		for _, s := range v.servicesByLabel[o.namespace+"/"+label+"="+value] {
			if s.selects(o.podLabels) {
				all = append(all, s)
			}
		}
	}
	sortByPreference(o.name, all)
	return all
}

// portHintsFor returns the port hints for a workload's pods. o is nil if the workload is not known yet.
func (v *view) portHintsFor(o *object) portHints {
	if o == nil {
		return portHints{}
	}
	//nolint:errcheck // 0 means unset
	port, _ := strconv.ParseUint(strings.TrimSpace(o.annotations[function.AnnotationPort]), 10, 16)
	return portHints{
		port: uint32(port), services: v.servicesOf(o), templateContainers: slices.Concat(o.containers, o.previousContainers),
	}
}

// replicaOf converts a pod to a Replica, using its owner's port hints.
func (v *view) replicaOf(tracked *trackedPod) orchestrator.Replica {
	return tracked.toReplica(v.portHintsFor(v.objects[tracked.owner]))
}

func (p *trackedPod) toReplica(h portHints) orchestrator.Replica {
	target := h.chooseTarget(p.pod)
	instance := instanceID(p.pod, containerStatus(p.pod, target.container))
	return replicaFromPod(p.pod, target,
		p.lastReady != nil && instance == instanceID(p.lastReady, containerStatus(p.lastReady, target.container)))
}

// overridesAutoscaler reports whether SlimFaas/Autoscaler asks SlimFaas to scale o even though its autoscaler
// can scale to 0 by itself.
func overridesAutoscaler(o *object) bool {
	return strings.EqualFold(o.annotations["SlimFaas/Autoscaler"], "slimfaas")
}

// buildWorkload returns the Workload for r. ok is false if r does not exist or is not a function.
func (v *view) buildWorkload(r ref) (w orchestrator.Workload, ok bool) {
	o := v.objects[r]
	if o == nil || !function.IsFunction(o.annotations) {
		return w, false
	}
	w = orchestrator.Workload{
		Key: r.key(), Name: v.functionName(r), Namespace: r.namespace, Kind: r.kind, Annotations: o.annotations,
		Created: o.created,
		Wanted:  o.replicas, Revision: o.revision(), StartTimeout: o.progressDeadline, TemplateHash: o.templateHash,
		NoScaleDown: o.noScaleDownReason(),
	}
	if o.replicas > 0 {
		w.Refusal = cmp.Or(o.refusal, v.refusals[r])
	}
	if a := v.autoscalerByTarget[r]; a != nil {
		w.Autoscaler, w.AutoscalerMin = "HorizontalPodAutoscaler "+a.name, a.minReplicas
		if a.keda && !overridesAutoscaler(o) {
			w.Fixed, w.FixedBy = true, fmt.Sprintf("managed by KEDA (HorizontalPodAutoscaler %s)", a.name)
		} else if a.minReplicas == 0 && !overridesAutoscaler(o) {
			// Such an autoscaler stays active at 0, and would stop a function that a call has woken.
			w.Fixed = true
			w.FixedBy = fmt.Sprintf("managed by HorizontalPodAutoscaler %s, which scales to 0 itself (minReplicas: 0)", a.name)
		}
	}
	if dotnet := v.dotnetInstalls[r.namespace]; dotnet != "" {
		w.Fixed = true
		w.FixedBy = fmt.Sprintf("an upstream SlimFaas runs in namespace %s (StatefulSet %s): remove it, two would fight",
			r.namespace, dotnet)
	}
	members, hints := v.podsByOwner[r], v.portHintsFor(o)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		w.Replicas = append(w.Replicas, members[name].toReplica(hints))
	}
	flagMissingPort(w.Replicas)
	if hints.port == 0 && (v.servicesForbidden[r.namespace] || v.servicesForbidden[""]) {
		w.Notes = append(w.Notes, "the scaler may not read Services, so the port to call is taken from the pods alone; "+
			"let it get, list and watch them, or write "+function.AnnotationPort)
	}
	if r.kind == deployment && o.annotations["SlimFaas/Scale"] != "" && v.isMarkingForbidden(r.namespace) {
		w.Notes = append(w.Notes, "Kubernetes chooses which of its pods go when it shrinks, and may choose one with calls; "+
			"let the scaler mark them: component deletion-cost")
	}
	if !w.Fixed {
		w.Notes = append(w.Notes, v.scalingWarnings(o, hints.services)...)
	}
	if o.ordered {
		explainOrderedStart(w.Replicas, o.name)
	}
	return w, true
}

// isMarkingForbidden reports whether the scaler lacks the permission to set the pod deletion cost in
// namespace.
func (v *view) isMarkingForbidden(namespace string) bool {
	return v.markingForbidden[namespace] || v.markingForbidden[""]
}

// flagMissingPort marks replicas without a known port as Pending, and explains how to declare one.
func flagMissingPort(replicas []orchestrator.Replica) {
	for i := range replicas {
		if r := &replicas[i]; len(r.Ports) == 0 && r.Phase != orchestrator.Gone {
			r.Phase = orchestrator.Pending
			r.Detail = `nothing names the port to call: make a Service for it, add ports: [{containerPort: 8080}] to its container, or SlimFaas/Port: "8080"`
		}
	}
}

// explainOrderedStart adds to each unready replica of an ordered StatefulSet that later pods are waiting for
// it.
func explainOrderedStart(replicas []orchestrator.Replica, set string) {
	for i := range replicas {
		r := &replicas[i]
		if r.Phase == orchestrator.Starting || r.Phase == orchestrator.NotReady || r.Phase == orchestrator.Pending {
			ordinal := strings.TrimPrefix(r.Name, set+"-")
			r.Detail = strings.TrimPrefix(r.Detail+"; ", "; ") + "later pods wait for ordinal " + ordinal + " (OrderedReady)"
		}
	}
}

// buildWorkloads returns the Workloads of all functions.
func (v *view) buildWorkloads() []orchestrator.Workload {
	all := make([]orchestrator.Workload, 0, len(v.objects))
	for r := range v.objects {
		if w, ok := v.buildWorkload(r); ok {
			all = append(all, w)
		}
	}
	return all
}

// componentFromPod converts one of SlimFaas's own pods to a Component, which is alive while all its
// containers run.
func componentFromPod(pod *corev1.Pod) orchestrator.Component {
	alive := pod.Status.Phase == corev1.PodRunning
	for i := range pod.Status.ContainerStatuses {
		alive = alive && pod.Status.ContainerStatuses[i].State.Running != nil
	}
	return orchestrator.Component{Name: pod.Name, Alive: alive}
}
