package kube

import (
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Kinds of workloads, the objects that can run a function, spelled as in Kubernetes.
const (
	kindDeployment  = "Deployment"
	kindStatefulSet = "StatefulSet"
)

// workloadRef names one workload.
type workloadRef struct{ namespace, kind, name string }

func (r workloadRef) key() string { return r.namespace + "/" + r.kind + "/" + r.name }

// workloadObject holds the fields of a Deployment or StatefulSet that the driver uses. It is immutable once
// it is in the clusterCache.
type workloadObject struct {
	workloadRef
	uid             string
	generation      int64
	resourceVersion string
	replicas        int
	annotations     map[string]string
	createdAt       time.Time
	editedAt        time.Time // see lastEditTime
	controller      string    // see describeController
	// progressDeadline is 0 if the workload has none.
	progressDeadline  time.Duration
	startsPodsInOrder bool // true for a StatefulSet with the OrderedReady policy
	// deletesVolumesOnScaleDown is true for a StatefulSet whose claims Kubernetes deletes when it is scaled down.
	deletesVolumesOnScaleDown bool
	replicasOwnership         replicasOwnership
	dotnetImage               string // set if the workload is SlimFaas for .NET
	podLabels                 map[string]string
	resourceRequests          podResourceRequests // of one pod
	podCreateError            string              // see deploymentPodCreateError; always empty for a StatefulSet
	// containerNames and previousContainerNames come from the current and the previous template. Pods of both
	// exist during a rollout.
	containerNames, previousContainerNames []string

	templateHash    string
	images          []string
	namedPorts      []corev1.ContainerPort
	usesHostNetwork bool
	rollout         rolloutStatus
	oldPodSelector  *metav1.LabelSelector // nil unless a wake waits for the old pods
	// directAccessRefusal is the result of findDirectAccessRefusal. putObject sets it.
	directAccessRefusal string
	// templateChangedAt is when putObject saw templateHash change, or zero.
	templateChangedAt time.Time
}

// revision returns a version that changes with the object's spec but not with its status. It also changes
// with a rollout, so that a scaling decision made before the rollout is rejected as a conflict.
func (o *workloadObject) revision() orchestrator.Revision {
	return orchestrator.Revision(o.uid[:min(len(o.uid), 8)] + "." + strconv.FormatInt(o.generation, 10))
}

func (o *workloadObject) scaleState() orchestrator.ScaleResult {
	return orchestrator.ScaleResult{DesiredReplicas: o.replicas, Revision: o.revision()}
}

// noScaleDownReason returns why the object's replicas must never be lowered, or "" if they may be.
func (o *workloadObject) noScaleDownReason() string {
	if !o.deletesVolumesOnScaleDown {
		return ""
	}
	return function.ExplainScaleDownBlockedByVolumes(o.annotations)
}

func replicasOrDefault(n *int32) int {
	if n == nil {
		return 1 // the API server's default
	}
	return int(*n)
}

func objectFromDeployment(d *appsv1.Deployment) *workloadObject {
	o := &workloadObject{
		workloadRef:       workloadRef{d.Namespace, kindDeployment, d.Name},
		uid:               string(d.UID),
		generation:        d.Generation,
		resourceVersion:   d.ResourceVersion,
		replicas:          replicasOrDefault(d.Spec.Replicas),
		annotations:       apiclient.RelevantAnnotations(d.Annotations, d.Spec.Template.Annotations),
		createdAt:         d.CreationTimestamp.Time,
		editedAt:          lastEditTime(&d.ObjectMeta),
		controller:        describeController(d),
		podCreateError:    deploymentPodCreateError(d),
		resourceRequests:  resourceRequestsOf(&d.Spec.Template.Spec),
		podLabels:         d.Spec.Template.Labels,
		containerNames:    containerNames(d.Spec.Template.Spec.Containers),
		templateHash:      templateHash(&d.Spec.Template),
		images:            containerImages(d.Spec.Template.Spec.Containers),
		replicasOwnership: readReplicasOwnership(&d.ObjectMeta),
		namedPorts:        namedPorts(&d.Spec.Template.Spec),
		usesHostNetwork:   d.Spec.Template.Spec.HostNetwork,
		rollout:           deploymentRollout(d),
		oldPodSelector:    oldPodSelector(&d.Spec),
	}
	if deadline := d.Spec.ProgressDeadlineSeconds; deadline != nil {
		o.progressDeadline = time.Duration(*deadline) * time.Second
	}
	return o
}

// describeController returns the kind and name of the owner through which an operator manages a workload, or "". That
// is its controller or any custom resource, because operators such as Strimzi do not set "controller: true". An
// Application of app.k8s.io only groups objects.
func describeController(object metav1.Object) string {
	for _, owner := range object.GetOwnerReferences() {
		group, _, _ := strings.Cut(owner.APIVersion, "/")
		if group == "app.k8s.io" && owner.Kind == "Application" {
			continue
		}
		isCustom := strings.Contains(group, ".") // which Kubernetes requires of a custom resource's group
		if isCustom || (owner.Controller != nil && *owner.Controller) {
			return owner.Kind + " " + owner.Name
		}
	}
	return ""
}

func containerNames(containers []corev1.Container) (names []string) {
	for i := range containers {
		names = append(names, containers[i].Name)
	}
	return names
}

func containerImages(containers []corev1.Container) (images []string) {
	for i := range containers {
		images = append(images, containers[i].Image)
	}
	return images
}

func objectFromStatefulSet(s *appsv1.StatefulSet) *workloadObject {
	o := &workloadObject{
		workloadRef:       workloadRef{s.Namespace, kindStatefulSet, s.Name},
		uid:               string(s.UID),
		generation:        s.Generation,
		resourceVersion:   s.ResourceVersion,
		replicas:          replicasOrDefault(s.Spec.Replicas),
		annotations:       apiclient.RelevantAnnotations(s.Annotations, s.Spec.Template.Annotations),
		createdAt:         s.CreationTimestamp.Time,
		editedAt:          lastEditTime(&s.ObjectMeta),
		controller:        describeController(s),
		resourceRequests:  resourceRequestsOf(&s.Spec.Template.Spec),
		startsPodsInOrder: s.Spec.PodManagementPolicy != appsv1.ParallelPodManagement,
		podLabels:         s.Spec.Template.Labels,
		containerNames:    containerNames(s.Spec.Template.Spec.Containers),
		templateHash:      templateHash(&s.Spec.Template),
		images:            containerImages(s.Spec.Template.Spec.Containers),
		replicasOwnership: readReplicasOwnership(&s.ObjectMeta),
		namedPorts:        namedPorts(&s.Spec.Template.Spec),
		usesHostNetwork:   s.Spec.Template.Spec.HostNetwork,
		rollout:           statefulSetRollout(s),
	}
	if policy := s.Spec.PersistentVolumeClaimRetentionPolicy; policy != nil {
		o.deletesVolumesOnScaleDown = policy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType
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
	if colon := strings.LastIndexByte(path, ':'); colon > strings.LastIndexByte(path, '/') {
		path = path[:colon]
	}
	return path == "axaguildev/slimfaas" || strings.HasSuffix(path, "/axaguildev/slimfaas")
}
