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

// object is what is kept of a Deployment or a StatefulSet. Never changed.
type object struct {
	ref
	uid         string
	generation  int64
	resource    string // resourceVersion
	replicas    int
	annotations map[string]string
	created     time.Time
	// startsWithin is its progress deadline; 0: it has none.
	startsWithin time.Duration
	ordered      bool // a StatefulSet that starts one pod after the other
	// deletesVolumes is true for a StatefulSet whose claims Kubernetes deletes when it is scaled down.
	deletesVolumes bool
	ownership      replicasOwnership
	image          string
	labels         map[string]string // of its pods
	room           room              // that one of its pods requests
	refusal        string            // why the API server refuses its pods, with what ends it; empty: it does not, or only events tell
	// containers are the names in its template, before those in the template it had last: pods of both live during a rollout.
	containers, before []string

	templateHash string
}

// revision of an object's scale: it changes with the specification (also by a rollout, which a decision must see), not with its status.
func (o *object) revision() orchestrator.Revision {
	return orchestrator.Revision(o.uid[:min(len(o.uid), 8)] + "." + strconv.FormatInt(o.generation, 10))
}

func (o *object) scaled() orchestrator.Scaled {
	return orchestrator.Scaled{Wanted: o.replicas, Revision: o.revision()}
}

// noScaleDown returns why the object's replicas must never be lowered, or "" if they may be.
func (o *object) noScaleDown() string {
	if !o.deletesVolumes {
		return ""
	}
	return function.VolumeProtection(o.annotations)
}

// autoscaler is what is kept of a HorizontalPodAutoscaler.
type autoscaler struct {
	name   string
	target ref
	least  int
	keda   bool // owned by a KEDA ScaledObject
}

// life is what is remembered of one pod beyond what it says itself.
type life struct {
	pod   *corev1.Pod
	owner ref
	ready *corev1.Pod // as it was last seen ready; nil: never
}

// view is all that is watched, as values; every change returns the workloads that look different now. It is not for use from several
// goroutines.
type view struct {
	namespace   string // empty: several, and the names of functions carry theirs
	objects     map[ref]*object
	lives       map[string]*life // by namespace/name
	members     map[ref]map[string]*life
	autoscalers map[string]*autoscaler  // by namespace/name
	targets     map[ref]*autoscaler     // the same, by what they scale
	upstream    map[string]string       // StatefulSet of an upstream SlimFaas, by namespace
	services    map[string][]*service   // by namespace/name
	selectors   map[string][]*service   // the same, by namespace and one label that they select
	refusals    map[ref]string          // of StatefulSets, as object.refusal
	unserviced  map[string]bool         // namespaces whose Services may not be read; an empty one: all
	unmarked    map[string]bool         // likewise those where the scaler may not say which pods go first
	own         map[string]room         // of our own pods that run, by name
	changes     map[ref][]replicaChange // the last changes of each function's replicas, oldest first
	unscalable  map[string]ref          // owners that cannot be scaled, by namespace/name of their annotated pods
	odd         func(r ref, why string) // is told what is no function by mistake; nil: nobody is
}

func newView(namespace string) *view {
	return &view{
		namespace: namespace, objects: map[ref]*object{}, lives: map[string]*life{}, members: map[ref]map[string]*life{},
		autoscalers: map[string]*autoscaler{}, targets: map[ref]*autoscaler{}, upstream: map[string]string{},
		services: map[string][]*service{}, selectors: map[string][]*service{}, unserviced: map[string]bool{}, unmarked: map[string]bool{}, refusals: map[ref]string{},
		own: map[string]room{}, changes: map[ref][]replicaChange{}, unscalable: map[string]ref{},
	}
}

// name of the function a workload is.
func (v *view) name(r ref) string {
	if v.namespace == "" {
		return r.name + "." + r.namespace
	}
	return r.name
}

// find is the workload behind the name of a function; of two with one name the Deployment; nil: there is none.
func (v *view) find(name string) *object {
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

// annotationsOf are those that concern us: ours, and those that say where metrics are. They are of the pod template, as upstream reads
// them, and of the object itself; the template wins.
func annotationsOf(own, template map[string]string) map[string]string {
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

func replicasOf(n *int32) int {
	if n == nil {
		return 1 // what the API server's default is
	}
	return int(*n)
}

func ofDeployment(d *appsv1.Deployment) *object {
	o := &object{
		ref: ref{d.Namespace, deployment, d.Name}, uid: string(d.UID), generation: d.Generation, resource: d.ResourceVersion,
		replicas: replicasOf(d.Spec.Replicas), annotations: annotationsOf(d.Annotations, d.Spec.Template.Annotations),
		created: d.CreationTimestamp.Time, refusal: refusalOf(d), room: roomOf(&d.Spec.Template.Spec),
		labels: d.Spec.Template.Labels, containers: namesOf(d.Spec.Template.Spec.Containers),
		templateHash: templateHash(&d.Spec.Template),
		ownership:    readReplicasOwnership(&d.ObjectMeta),
	}
	if deadline := d.Spec.ProgressDeadlineSeconds; deadline != nil {
		o.startsWithin = time.Duration(*deadline) * time.Second
	}
	return o
}

func namesOf(containers []corev1.Container) (names []string) {
	for i := range containers {
		names = append(names, containers[i].Name)
	}
	return names
}

func ofStatefulSet(s *appsv1.StatefulSet) *object {
	o := &object{
		ref: ref{s.Namespace, statefulSet, s.Name}, uid: string(s.UID), generation: s.Generation, resource: s.ResourceVersion,
		replicas: replicasOf(s.Spec.Replicas), annotations: annotationsOf(s.Annotations, s.Spec.Template.Annotations),
		created: s.CreationTimestamp.Time, room: roomOf(&s.Spec.Template.Spec),
		ordered: s.Spec.PodManagementPolicy != appsv1.ParallelPodManagement,
		labels:  s.Spec.Template.Labels, containers: namesOf(s.Spec.Template.Spec.Containers),
		templateHash: templateHash(&s.Spec.Template),
		ownership:    readReplicasOwnership(&s.ObjectMeta),
	}
	if policy := s.Spec.PersistentVolumeClaimRetentionPolicy; policy != nil {
		o.deletesVolumes = policy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType
	}
	for i := range s.Spec.Template.Spec.Containers {
		if image := s.Spec.Template.Spec.Containers[i].Image; upstreamImage(image) {
			o.image = image
		}
	}
	return o
}

// upstreamImage says whether an image is upstream's SlimFaas, which would fight over the same functions.
func upstreamImage(image string) bool {
	path, _, _ := strings.Cut(image, "@")
	if at := strings.LastIndexByte(path, ':'); at > strings.LastIndexByte(path, '/') {
		path = path[:at]
	}
	return path == "axaguildev/slimfaas" || strings.HasSuffix(path, "/axaguildev/slimfaas")
}

func ofAutoscaler(h *autoscalingv2.HorizontalPodAutoscaler) *autoscaler {
	a := &autoscaler{name: h.Name, least: replicasOf(h.Spec.MinReplicas)}
	a.target = ref{h.Namespace, h.Spec.ScaleTargetRef.Kind, h.Spec.ScaleTargetRef.Name}
	for i := range h.OwnerReferences {
		a.keda = a.keda || h.OwnerReferences[i].Kind == "ScaledObject"
	}
	return a
}

// put takes an object over, unless it is older than the one that is known: the answer to a request may be faster than the watch.
func (v *view) put(o *object) (changed []ref) {
	if old := v.objects[o.ref]; v.odd != nil && (old == nil || old.generation != o.generation) {
		if why := function.Unclear(o.annotations); why != "" {
			v.odd(o.ref, why)
		}
	}
	if old := v.objects[o.ref]; old != nil && old.uid == o.uid {
		if old.generation > o.generation {
			return nil
		}
		v.noteReplicaChange(old, o)
		o.before = old.before
		if !slices.Equal(old.containers, o.containers) {
			o.before = old.containers
		}
	}
	v.objects[o.ref] = o
	changed = append(changed, o.ref)
	if o.image != "" && v.upstream[o.namespace] == "" {
		v.upstream[o.namespace] = o.name
		changed = v.in(o.namespace)
	}
	return changed
}

func (v *view) remove(r ref) (changed []ref) {
	delete(v.objects, r)
	delete(v.refusals, r)
	delete(v.changes, r)
	if r.kind == statefulSet && v.upstream[r.namespace] == r.name {
		delete(v.upstream, r.namespace)
		return append(v.in(r.namespace), r)
	}
	return []ref{r}
}

func (v *view) in(namespace string) (all []ref) {
	for r := range v.objects {
		if r.namespace == namespace {
			all = append(all, r)
		}
	}
	return all
}

func (v *view) putPod(pod *corev1.Pod) []ref {
	key := pod.Namespace + "/" + pod.Name
	of, owned := owner(pod)
	old := v.lives[key]
	defer v.noteUnscalable(pod)
	if !owned {
		return v.removePod(pod.Namespace, pod.Name)
	}
	one := &life{pod: pod, owner: of}
	if old != nil {
		one.ready = old.ready
	}
	if v.replica(one).Phase == orchestrator.Ready {
		one.ready = pod
	}
	v.lives[key] = one
	if v.members[of] == nil {
		v.members[of] = map[string]*life{}
	}
	v.members[of][pod.Name] = one
	if old != nil && old.owner != of { // one name, another owner: a StatefulSet that took a Deployment's place
		delete(v.members[old.owner], pod.Name)
		return []ref{of, old.owner}
	}
	return []ref{of}
}

func (v *view) removePod(namespace, name string) []ref {
	key := namespace + "/" + name
	delete(v.unscalable, key)
	old := v.lives[key]
	if old == nil {
		return nil
	}
	delete(v.lives, key)
	delete(v.members[old.owner], name)
	if len(v.members[old.owner]) == 0 {
		delete(v.members, old.owner)
	}
	return []ref{old.owner}
}

func (v *view) putAutoscaler(namespace string, a *autoscaler) []ref {
	changed := append(v.removeAutoscaler(namespace, a.name), a.target)
	v.autoscalers[namespace+"/"+a.name] = a
	v.targets[a.target] = a
	return changed
}

func (v *view) removeAutoscaler(namespace, name string) []ref {
	key := namespace + "/" + name
	old := v.autoscalers[key]
	if old == nil {
		return nil
	}
	delete(v.autoscalers, key)
	if v.targets[old.target] == old {
		delete(v.targets, old.target)
	}
	return []ref{old.target}
}

// putService takes a Service over and returns what selects, and selected before, the workloads that it concerns.
func (v *view) putService(s *corev1.Service) []*service {
	changed := v.removeService(s.Namespace, s.Name)
	ports := ofService(s)
	if len(ports) == 0 {
		return changed
	}
	v.services[s.Namespace+"/"+s.Name] = ports
	label := indexOf(ports[0])
	v.selectors[label] = append(v.selectors[label], ports...)
	return append(changed, ports[0])
}

func (v *view) removeService(namespace, name string) []*service {
	key := namespace + "/" + name
	old := v.services[key]
	if len(old) == 0 {
		return nil
	}
	delete(v.services, key)
	label := indexOf(old[0])
	left := slices.DeleteFunc(v.selectors[label], func(s *service) bool { return s.name == name })
	v.selectors[label] = left
	if len(left) == 0 {
		delete(v.selectors, label)
	}
	return old[:1]
}

// selected are the workloads whose pods one of the Services selects.
func (v *view) selected(by []*service) (all []ref) {
	for r, o := range v.objects {
		if slices.ContainsFunc(by, func(s *service) bool { return r.namespace == s.namespace && s.selects(o.labels) }) {
			all = append(all, r)
		}
	}
	return all
}

// indexOf is the key under which a Service is found: its namespace, and the first label it selects.
func indexOf(s *service) string {
	label := slices.Min(slices.Collect(maps.Keys(s.selector)))
	return s.namespace + "/" + label + "=" + s.selector[label]
}

// servicesOf are the ports of the Services that select a workload's pods, the likeliest first.
func (v *view) servicesOf(o *object) (all []*service) {
	for label, value := range o.labels {
		for _, s := range v.selectors[o.namespace+"/"+label+"="+value] {
			if s.selects(o.labels) {
				all = append(all, s)
			}
		}
	}
	likeliest(o.name, all)
	return all
}

// hints for the pods of a workload; nil: a workload that is not known yet gives none.
func (v *view) hints(o *object) hints {
	if o == nil {
		return hints{}
	}
	port, _ := strconv.ParseUint(strings.TrimSpace(o.annotations[function.AnnotationPort]), 10, 16) //nolint:errcheck // 0: none
	return hints{port: uint32(port), services: v.servicesOf(o), template: slices.Concat(o.containers, o.before)}
}

// replica states a pod.
func (v *view) replica(one *life) orchestrator.Replica {
	return one.replica(v.hints(v.objects[one.owner]))
}

func (one *life) replica(h hints) orchestrator.Replica {
	to := h.find(one.pod)
	now := instance(one.pod, containerStatus(one.pod, to.container))
	return replica(one.pod, to, one.ready != nil && now == instance(one.ready, containerStatus(one.ready, to.container)))
}

// slimfaasScales says whether somebody wants SlimFaas to scale an object that has an autoscaler which goes to 0 by itself.
func slimfaasScales(o *object) bool {
	return strings.EqualFold(o.annotations["SlimFaas/Autoscaler"], "slimfaas")
}

// workload states one function; ok is false where there is none, or what there is is no function.
func (v *view) workload(r ref) (w orchestrator.Workload, ok bool) {
	o := v.objects[r]
	if o == nil || !function.IsFunction(o.annotations) {
		return w, false
	}
	w = orchestrator.Workload{
		Key: r.key(), Name: v.name(r), Namespace: r.namespace, Kind: r.kind, Annotations: o.annotations, Created: o.created,
		Wanted: o.replicas, Revision: o.revision(), StartsWithin: o.startsWithin, TemplateHash: o.templateHash, NoScaleDown: o.noScaleDown(),
	}
	if o.replicas > 0 {
		w.Refusal = cmp.Or(o.refusal, v.refusals[r])
	}
	if a := v.targets[r]; a != nil {
		w.Autoscaler, w.AutoscalerMin = "HorizontalPodAutoscaler "+a.name, a.least
		if a.keda && !slimfaasScales(o) {
			w.Fixed, w.FixedBy = true, fmt.Sprintf("managed by KEDA (HorizontalPodAutoscaler %s)", a.name)
		} else if a.least == 0 && !slimfaasScales(o) { // at 0 it does not stand aside: it would stop what a call has woken
			w.Fixed, w.FixedBy = true, fmt.Sprintf("managed by HorizontalPodAutoscaler %s, which scales to 0 itself (minReplicas: 0)", a.name)
		}
	}
	if upstream := v.upstream[r.namespace]; upstream != "" {
		w.Fixed, w.FixedBy = true, fmt.Sprintf("an upstream SlimFaas runs in namespace %s (StatefulSet %s): remove it, two would fight", r.namespace, upstream)
	}
	members, hints := v.members[r], v.hints(o)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		w.Replicas = append(w.Replicas, members[name].replica(hints))
	}
	withoutPort(w.Replicas)
	if hints.port == 0 && (v.unserviced[r.namespace] || v.unserviced[""]) {
		w.Notes = append(w.Notes, "the scaler may not read Services, so the port to call is taken from the pods alone; "+
			"let it get, list and watch them, or write "+function.AnnotationPort)
	}
	if r.kind == deployment && o.annotations["SlimFaas/Scale"] != "" && v.mayNotMark(r.namespace) {
		w.Notes = append(w.Notes, "Kubernetes chooses which of its pods go when it shrinks, and may choose one with calls; "+
			"let the scaler mark them: component deletion-cost")
	}
	if !w.Fixed {
		w.Notes = append(w.Notes, v.warnings(o, hints.services)...)
	}
	if o.ordered {
		inOrder(w.Replicas, o.name)
	}
	return w, true
}

// mayNotMark says whether Kubernetes alone chooses which pods of a namespace go.
func (v *view) mayNotMark(namespace string) bool { return v.unmarked[namespace] || v.unmarked[""] }

// withoutPort says of pods that nobody could call what is missing.
func withoutPort(replicas []orchestrator.Replica) {
	for i := range replicas {
		if r := &replicas[i]; len(r.Ports) == 0 && r.Phase != orchestrator.Gone {
			r.Phase, r.Detail = orchestrator.Pending, `nothing names the port to call: make a Service for it, add ports: [{containerPort: 8080}] to its container, or SlimFaas/Port: "8080"`
		}
	}
}

// inOrder says what the next pod of an ordered StatefulSet waits for.
func inOrder(replicas []orchestrator.Replica, set string) {
	for i := range replicas {
		r := &replicas[i]
		if r.Phase == orchestrator.Starting || r.Phase == orchestrator.NotReady || r.Phase == orchestrator.Pending {
			ordinal := strings.TrimPrefix(r.Name, set+"-")
			r.Detail = strings.TrimPrefix(r.Detail+"; ", "; ") + "later pods wait for ordinal " + ordinal + " (OrderedReady)"
		}
	}
}

// workloads states every function.
func (v *view) workloads() []orchestrator.Workload {
	all := make([]orchestrator.Workload, 0, len(v.objects))
	for r := range v.objects {
		if w, ok := v.workload(r); ok {
			all = append(all, w)
		}
	}
	return all
}

// component states one of our own pods: alive while its containers run.
func component(pod *corev1.Pod) orchestrator.Component {
	alive := pod.Status.Phase == corev1.PodRunning
	for i := range pod.Status.ContainerStatuses {
		alive = alive && pod.Status.ContainerStatuses[i].State.Running != nil
	}
	return orchestrator.Component{Name: pod.Name, Alive: alive}
}
