package kube

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// hpaInfo holds the fields of a HorizontalPodAutoscaler that the driver uses.
type hpaInfo struct {
	name            string
	target          workloadRef
	minReplicas     int
	isManagedByKEDA bool // owned by a KEDA ScaledObject
}

// trackedPod is a pod together with its owner and readiness history.
type trackedPod struct {
	pod          *corev1.Pod
	owner        workloadRef
	lastReadyPod *corev1.Pod // the pod when it was last seen ready, or nil
}

// clusterCache is the in-memory state of all watched objects. Methods that change it return the affected
// workloads. It is not safe for concurrent use.
type clusterCache struct {
	namespace                 string // empty if several are watched; function names then include the namespace
	workloads                 map[workloadRef]*workloadObject
	pods                      map[string]*trackedPod // by namespace/name
	podsByOwner               map[workloadRef]map[string]*trackedPod
	autoscalers               map[string]*hpaInfo // by namespace/name
	autoscalerByTarget        map[workloadRef]*hpaInfo
	dotnetSlimFaasByNamespace map[string]string         // name of the SlimFaas for .NET StatefulSet, by namespace
	services                  map[string][]*servicePort // by namespace/name
	servicesByLabel           map[string][]*servicePort // by serviceIndexKey
	// why a StatefulSet's pods cannot be created, from its Events
	podCreateErrors   map[workloadRef]string
	servicesForbidden map[string]bool                 // namespaces whose Services may not be read; "" means all
	podPatchForbidden map[string]bool                 // namespaces whose pods may not be patched; "" means all
	ownPodRequests    map[string]podResourceRequests  // of SlimFaas's own running pods, by name
	replicaChanges    map[workloadRef][]replicaChange // the last changes of a function or follower, oldest first
	// unscalableOwners holds the owners, such as a DaemonSet, of pods that are annotated as a function but
	// cannot be scaled by SlimFaas. The key is the pod's namespace/name.
	unscalableOwners map[string]workloadRef
	routing          serviceRouting
	claims           *podinfo.AddressClaims
	namespacePods    namespacePods
	environments     environments
	followers        map[string]*followerGroup // by namespace, for those with SlimFaas/SleepAll
	jobByPod         map[objectName]string     // the Job of each unfinished pod that has one
	// namespaces holds the Namespaces by name, if all are watched. See keepNamespacesIfForbidden.
	namespaces          map[string]*orchestrator.Namespace
	namespacesForbidden bool
	admitsNamespace     map[workloadRef]bool      // the workloads for which mayAdmitNamespace is true
	leavingUntil        map[workloadRef]time.Time // see tryDelayDeletion
	deletedFunctions    map[workloadRef]deletedFunction
	onMisannotated      func(r workloadRef, reason string) // optional; called if SlimFaas/Function looks mistyped
}

func newClusterCache(namespace string) *clusterCache {
	return &clusterCache{
		namespace:                 namespace,
		workloads:                 map[workloadRef]*workloadObject{},
		pods:                      map[string]*trackedPod{},
		podsByOwner:               map[workloadRef]map[string]*trackedPod{},
		autoscalers:               map[string]*hpaInfo{},
		autoscalerByTarget:        map[workloadRef]*hpaInfo{},
		dotnetSlimFaasByNamespace: map[string]string{},
		services:                  map[string][]*servicePort{},
		servicesByLabel:           map[string][]*servicePort{},
		servicesForbidden:         map[string]bool{},
		podPatchForbidden:         map[string]bool{},
		podCreateErrors:           map[workloadRef]string{},
		ownPodRequests:            map[string]podResourceRequests{},
		replicaChanges:            map[workloadRef][]replicaChange{},
		unscalableOwners:          map[string]workloadRef{},
		routing:                   newServiceRouting(),
		claims:                    &podinfo.AddressClaims{},
		deletedFunctions:          map[workloadRef]deletedFunction{},
		namespacePods:             namespacePods{},
		environments:              environments{byNamespace: map[string]*environment{}},
		followers:                 map[string]*followerGroup{},
		jobByPod:                  map[objectName]string{},
		namespaces:                map[string]*orchestrator.Namespace{},
		admitsNamespace:           map[workloadRef]bool{},
		leavingUntil:              map[workloadRef]time.Time{},
	}
}

// functionName returns the name under which a workload is called.
func (cluster *clusterCache) functionName(r workloadRef) string {
	if cluster.namespace == "" {
		return r.name + "." + r.namespace
	}
	return r.name
}

// findFunction returns the workload behind a function name, or nil. A Deployment takes precedence over a
// StatefulSet of the same name.
func (cluster *clusterCache) findFunction(name string) *workloadObject {
	namespace := cluster.namespace
	if namespace == "" {
		var ok bool
		if name, namespace, ok = strings.CutLast(name, "."); !ok { // a namespace has no dot
			return nil
		}
	}
	for _, kind := range []string{kindDeployment, kindStatefulSet} {
		if o := cluster.workloads[workloadRef{namespace, kind, name}]; o != nil && function.IsFunction(o.annotations) {
			return o
		}
	}
	return nil
}

func autoscalerFromHPA(h *autoscalingv2.HorizontalPodAutoscaler) *hpaInfo {
	a := &hpaInfo{name: h.Name, minReplicas: replicasOrDefault(h.Spec.MinReplicas)}
	a.target = workloadRef{h.Namespace, h.Spec.ScaleTargetRef.Kind, h.Spec.ScaleTargetRef.Name}
	for i := range h.OwnerReferences {
		a.isManagedByKEDA = a.isManagedByKEDA || h.OwnerReferences[i].Kind == "ScaledObject"
	}
	return a
}

// putObject stores o unless the cache has a newer generation, which happens when the response to a request
// arrives before the watch's older events.
func (cluster *clusterCache) putObject(o *workloadObject) (changed []workloadRef) {
	if old := cluster.workloads[o.workloadRef]; cluster.onMisannotated != nil &&
		(old == nil || old.generation != o.generation) {
		if reason := function.DiagnoseFunctionAnnotation(o.annotations); reason != "" {
			cluster.onMisannotated(o.workloadRef, reason)
		}
	}
	if old := cluster.workloads[o.workloadRef]; old != nil && old.uid == o.uid {
		if old.generation > o.generation {
			return nil
		}
		cluster.recordReplicaChange(old, o)
		o.templateChangedAt = old.templateChangedAt
		if old.templateHash != o.templateHash {
			o.templateChangedAt = time.Now()
		}
		o.previousContainerNames = old.previousContainerNames
		if !slices.Equal(old.containerNames, o.containerNames) {
			o.previousContainerNames = old.containerNames
		}
	}
	o.directAccessRefusal = findDirectAccessRefusal(cluster.workloads[o.workloadRef], o)
	cluster.workloads[o.workloadRef] = o
	cluster.setDeclarer(o.workloadRef, function.IsFunction(o.annotations))
	delete(cluster.admitsNamespace, o.workloadRef)
	if o.mayAdmitNamespace() {
		cluster.admitsNamespace[o.workloadRef] = true
	}
	changed = append(changed, o.workloadRef)
	if o.dotnetImage != "" && cluster.dotnetSlimFaasByNamespace[o.namespace] == "" {
		cluster.dotnetSlimFaasByNamespace[o.namespace] = o.name
		changed = cluster.workloadsIn(o.namespace)
	}
	return changed
}

func (cluster *clusterCache) removeObject(r workloadRef) (changed []workloadRef) {
	cluster.rememberIfPodsRemain(time.Now(), r)
	delete(cluster.workloads, r)
	cluster.setDeclarer(r, false)
	delete(cluster.admitsNamespace, r)
	delete(cluster.podCreateErrors, r)
	delete(cluster.replicaChanges, r)
	if r.kind == kindStatefulSet && cluster.dotnetSlimFaasByNamespace[r.namespace] == r.name {
		delete(cluster.dotnetSlimFaasByNamespace, r.namespace)
		return append(cluster.workloadsIn(r.namespace), r)
	}
	return []workloadRef{r}
}

func (cluster *clusterCache) workloadsIn(namespace string) (refs []workloadRef) {
	for r := range cluster.workloads {
		if r.namespace == namespace {
			refs = append(refs, r)
		}
	}
	return refs
}

func (cluster *clusterCache) putPod(pod *corev1.Pod) []workloadRef {
	key := pod.Namespace + "/" + pod.Name
	owner, hasOwner := podOwner(pod)
	old := cluster.pods[key]
	defer cluster.recordUnscalableOwner(pod)
	if !hasOwner {
		return cluster.removePod(pod.Namespace, pod.Name)
	}
	tracked := &trackedPod{pod: pod, owner: owner}
	if old != nil {
		tracked.lastReadyPod = old.lastReadyPod
	}
	if cluster.replicaOf(tracked).Phase == orchestrator.Ready {
		tracked.lastReadyPod = pod
	}
	cluster.pods[key] = tracked
	if cluster.podsByOwner[owner] == nil {
		cluster.podsByOwner[owner] = map[string]*trackedPod{}
	}
	cluster.podsByOwner[owner][pod.Name] = tracked
	if old != nil && old.owner != owner { // the pod name was reused, as when a StatefulSet replaces a Deployment
		delete(cluster.podsByOwner[old.owner], pod.Name)
		return []workloadRef{owner, old.owner}
	}
	return []workloadRef{owner}
}

func (cluster *clusterCache) removePod(namespace, name string) []workloadRef {
	key := namespace + "/" + name
	delete(cluster.unscalableOwners, key)
	old := cluster.pods[key]
	if old == nil {
		return nil
	}
	delete(cluster.pods, key)
	delete(cluster.podsByOwner[old.owner], name)
	if len(cluster.podsByOwner[old.owner]) == 0 {
		delete(cluster.podsByOwner, old.owner)
	}
	return []workloadRef{old.owner}
}

func (cluster *clusterCache) putAutoscaler(namespace string, a *hpaInfo) []workloadRef {
	changed := append(cluster.removeAutoscaler(namespace, a.name), a.target)
	cluster.autoscalers[namespace+"/"+a.name] = a
	cluster.autoscalerByTarget[a.target] = a
	return changed
}

func (cluster *clusterCache) removeAutoscaler(namespace, name string) []workloadRef {
	key := namespace + "/" + name
	old := cluster.autoscalers[key]
	if old == nil {
		return nil
	}
	delete(cluster.autoscalers, key)
	if cluster.autoscalerByTarget[old.target] == old {
		delete(cluster.autoscalerByTarget, old.target)
	}
	return []workloadRef{old.target}
}

// putService stores a Service. It returns one port of the Service's old version and one of its new version.
// Each carries that version's selector, so workloadsSelectedBy can find the workloads that the change
// affects.
func (cluster *clusterCache) putService(s *corev1.Service) []*servicePort {
	changed := cluster.removeService(s.Namespace, s.Name)
	if len(s.Spec.Selector) == 0 || s.Spec.Type == corev1.ServiceTypeExternalName {
		return changed
	}
	ports := candidatePorts(s)
	if len(ports) == 0 { // it still counts for isSelectedByService
		ports = []*servicePort{{namespace: s.Namespace, name: s.Name, selector: s.Spec.Selector, rank: excludedRank}}
	}
	cluster.services[s.Namespace+"/"+s.Name] = ports
	indexKey := serviceIndexKey(ports[0])
	cluster.servicesByLabel[indexKey] = append(cluster.servicesByLabel[indexKey], ports...)
	return append(changed, ports[0])
}

func (cluster *clusterCache) removeService(namespace, name string) []*servicePort {
	key := namespace + "/" + name
	old := cluster.services[key]
	if len(old) == 0 {
		return nil
	}
	delete(cluster.services, key)
	indexKey := serviceIndexKey(old[0])
	remaining := slices.DeleteFunc(cluster.servicesByLabel[indexKey], func(s *servicePort) bool { return s.name == name })
	cluster.servicesByLabel[indexKey] = remaining
	if len(remaining) == 0 {
		delete(cluster.servicesByLabel, indexKey)
	}
	return old[:1]
}

// workloadsSelectedBy returns the workloads whose pods one of the Services selects.
func (cluster *clusterCache) workloadsSelectedBy(services []*servicePort) (refs []workloadRef) {
	for r, o := range cluster.workloads {
		if slices.ContainsFunc(services, func(s *servicePort) bool {
			return r.namespace == s.namespace && s.selects(o.podLabels)
		}) {
			refs = append(refs, r)
		}
	}
	return refs
}

// serviceIndexKey returns the key for servicesByLabel: the Service's namespace and the first label of its
// selector.
func serviceIndexKey(s *servicePort) string {
	label := slices.Min(slices.Collect(maps.Keys(s.selector)))
	return s.namespace + "/" + label + "=" + s.selector[label]
}

// servicesOf returns the candidate ports of the Services that select a workload's pods or name it, best first.
func (cluster *clusterCache) servicesOf(o *workloadObject) []*servicePort {
	ports := slices.DeleteFunc(cluster.allServicesOf(o), func(s *servicePort) bool { return s.rank == excludedRank })
	sortByPreference(o.name, ports)
	return ports
}

// isSelectedByService reports whether any Service may lead to a workload, even one without a TCP port.
func (cluster *clusterCache) isSelectedByService(o *workloadObject) bool {
	return len(cluster.allServicesOf(o)) > 0 || cluster.servicesForbidden[""]
}

func (cluster *clusterCache) allServicesOf(o *workloadObject) (ports []*servicePort) {
	for label, value := range o.podLabels {
		for _, s := range cluster.servicesByLabel[o.namespace+"/"+label+"="+value] {
			if s.selects(o.podLabels) {
				ports = append(ports, s)
			}
		}
	}
	return append(ports, cluster.routing.portHints(o)...)
}

// portHintsFor returns the port hints for a workload's pods. o is nil if the workload is not known yet.
func (cluster *clusterCache) portHintsFor(o *workloadObject) portHints {
	if o == nil {
		return portHints{}
	}
	port, _ := strconv.ParseUint(strings.TrimSpace(o.annotations[function.AnnotationPort]), 10, 16)
	return portHints{
		annotatedPort:      uint32(port),
		services:           cluster.servicesOf(o),
		templateContainers: slices.Concat(o.containerNames, o.previousContainerNames),
	}
}

// replicaOf converts a pod to a Replica, using its owner's port hints.
func (cluster *clusterCache) replicaOf(tracked *trackedPod) orchestrator.Replica {
	return tracked.toReplica(cluster.portHintsFor(cluster.workloads[tracked.owner]))
}

func (p *trackedPod) toReplica(h portHints) orchestrator.Replica {
	target := h.chooseTarget(p.pod)
	instance := instanceID(p.pod, podinfo.ContainerStatus(p.pod, target.container))
	wasReady := p.lastReadyPod != nil &&
		instance == instanceID(p.lastReadyPod, podinfo.ContainerStatus(p.lastReadyPod, target.container))
	return replicaFromPod(p.pod, target, wasReady)
}

// buildWorkload returns the Workload for r. ok is false if r does not exist or is not a function.
func (cluster *clusterCache) buildWorkload(r workloadRef) (w orchestrator.Workload, ok bool) {
	o := cluster.workloads[r]
	if o == nil || !function.IsFunction(o.annotations) {
		return w, false
	}
	w = orchestrator.Workload{
		Key:                 r.key(),
		Name:                cluster.functionName(r),
		ObjectName:          r.name,
		Namespace:           r.namespace,
		Kind:                r.kind,
		Annotations:         o.annotations,
		CreatedAt:           o.createdAt,
		DesiredReplicas:     o.replicas,
		Revision:            o.revision(),
		StartTimeout:        o.progressDeadline,
		TemplateHash:        o.templateHash,
		NoScaleDownReason:   o.noScaleDownReason(),
		Images:              o.images,
		SharesHostAddress:   o.usesHostNetwork,
		StopsUnreadyFirst:   r.kind == kindDeployment,
		WaitsForOldReplicas: o.oldPodSelector != nil,
	}
	w.ServicePorts, w.DriverWarnings = cluster.routing.describe(o)
	if reason := cluster.routing.bypassReason(o); reason != "" {
		w.IsBypassed = true
		w.NoScaleDownReason = cmp.Or(w.NoScaleDownReason, reason)
	}
	if cluster.admitsNamespace[r] {
		w.NamespacePods = cluster.namespacePods.merged(r.namespace)
	}
	if o.replicas > 0 {
		w.ReplicaCreateError = cmp.Or(o.podCreateError, cluster.podCreateErrors[r])
	}
	applyAutoscaler(&w, o.autoscalerSetting(), cluster.autoscalerByTarget[r])
	if dotnetName := cluster.dotnetSlimFaasByNamespace[r.namespace]; dotnetName != "" {
		w.ExternallyManaged = true
		w.ManagedBy = fmt.Sprintf(
			"SlimFaas for .NET runs in namespace %s (StatefulSet %s): remove it, because both would scale the same functions",
			r.namespace, dotnetName)
	}
	pods, hints := cluster.podsByOwner[r], cluster.portHintsFor(o)
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		replica := pods[name].toReplica(hints)
		replica.Identity = cluster.claims.IdentityOf(pods[name].pod)
		w.Replicas = append(w.Replicas, replica)
	}
	cluster.setStayAwakeReason(&w, o)
	flagMissingPort(w.Replicas)
	if hints.annotatedPort == 0 && (cluster.servicesForbidden[r.namespace] || cluster.servicesForbidden[""]) {
		w.DriverWarnings = append(w.DriverWarnings,
			"the scaler has no permission to read Services, so the port is chosen from the pods alone; allow it to get, "+
				"list and watch Services, or set "+function.AnnotationPort)
	}
	stopsSomePods := o.annotations["SlimFaas/Scale"] != "" ||
		(o.annotations[function.AnnotationIdleCheck] != "" && o.replicas > 1)
	if r.kind == kindDeployment && stopsSomePods && cluster.isPodPatchForbidden(r.namespace) {
		w.DriverWarnings = append(w.DriverWarnings,
			"on scale-down, Kubernetes chooses which pods to delete and may choose one with calls in flight; "+
				"add the deletion-cost component so that the scaler can mark idle pods")
	}
	if !w.ExternallyManaged {
		w.DriverWarnings = append(w.DriverWarnings, cluster.scalingWarnings(o, hints.services)...)
	}
	if o.startsPodsInOrder {
		explainOrderedStart(w.Replicas, o.name)
	}
	return w, true
}

// isPodPatchForbidden reports whether the scaler lacks the permission to set the pod deletion cost in
// namespace.
func (cluster *clusterCache) isPodPatchForbidden(namespace string) bool {
	return cluster.podPatchForbidden[namespace] || cluster.podPatchForbidden[""]
}

// explainOrderedStart appends to the Detail of each unready replica of an ordered StatefulSet that later pods
// are waiting for that replica.
func explainOrderedStart(replicas []orchestrator.Replica, statefulSetName string) {
	for i := range replicas {
		r := &replicas[i]
		if r.Phase == orchestrator.Starting || r.Phase == orchestrator.NotReady || r.Phase == orchestrator.Pending {
			ordinal := strings.TrimPrefix(r.Name, statefulSetName+"-")
			r.Detail = strings.TrimPrefix(r.Detail+"; ",
				"; ") + "later pods wait for ordinal " + ordinal + " (OrderedReady)"
		}
	}
}

// buildWorkloads returns the Workloads of all functions.
func (cluster *clusterCache) buildWorkloads() []orchestrator.Workload {
	workloads := make([]orchestrator.Workload, 0, len(cluster.workloads))
	for r := range cluster.workloads {
		if w, ok := cluster.buildWorkload(r); ok {
			workloads = append(workloads, w)
		}
	}
	return workloads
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
