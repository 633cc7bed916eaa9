package kube

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// A reset is a change by someone else that undoes the scaler's change of spec.replicas. A function gets a
	// warning after minResetsForWarning of them within resetWindow.
	minResetsForWarning = 3
	resetWindow         = time.Hour
	// maxRecordedChanges is how many changes of each function's replica count are kept.
	maxRecordedChanges = 16
)

// replicaChange is one change of a function's spec.replicas.
type replicaChange struct {
	observedAt               time.Time
	generation               int64
	oldReplicas, newReplicas int
	manager                  string // the field manager that made it, or empty if unknown
}

// recordReplicaChange remembers who changed the replicas of a function or follower.
func (cluster *clusterCache) recordReplicaChange(old, o *workloadObject) {
	if old.replicas == o.replicas || (!function.IsFunction(o.annotations) && !cluster.isFollower(o)) {
		return
	}
	changes := cluster.replicaChanges[o.workloadRef]
	change := replicaChange{
		observedAt:  time.Now(),
		generation:  o.generation,
		oldReplicas: old.replicas,
		newReplicas: o.replicas,
		manager:     o.replicasOwnership.manager,
	}
	cluster.replicaChanges[o.workloadRef] = append(changes[max(0, len(changes)+1-maxRecordedChanges):], change)
}

// attributeChangeToScaler marks the recorded change with the given generation as the scaler's own. This is
// needed because the watch may deliver the change without a field manager, before the scaler's request
// returns.
func (cluster *clusterCache) attributeChangeToScaler(r workloadRef, generation int64) {
	for i := range cluster.replicaChanges[r] {
		if change := &cluster.replicaChanges[r][i]; change.generation == generation {
			change.manager = apiclient.UserAgent
		}
	}
}

// countResets returns the number of resets within resetWindow, and the last one.
func countResets(changes []replicaChange, now time.Time) (resetCount int, lastReset replicaChange) {
	for i := 1; i < len(changes); i++ {
		earlier, later := changes[i-1], changes[i]
		if earlier.manager == apiclient.UserAgent && later.manager != apiclient.UserAgent &&
			later.newReplicas == earlier.oldReplicas && now.Sub(later.observedAt) < resetWindow {
			resetCount++
			lastReset = later
		}
	}
	return resetCount, lastReset
}

// resetWarning returns a warning if something else keeps undoing the scaler's changes, and otherwise "".
func resetWarning(changes []replicaChange, now time.Time) string {
	resetCount, lastReset := countResets(changes, now)
	if resetCount < minResetsForWarning {
		return ""
	}
	culprit := "something else"
	if lastReset.manager != "" {
		culprit += fmt.Sprintf(" (field manager %q)", lastReset.manager)
	}
	return fmt.Sprintf("%s keeps resetting its replicas to %d, at least %d times in the last hour; "+
		"make that controller or GitOps tool ignore spec.replicas", culprit, lastReset.newReplicas, resetCount)
}

// scalingWarnings returns warnings about Services, manifests and controllers that interfere with scaling a
// function.
func (cluster *clusterCache) scalingWarnings(o *workloadObject, services []*servicePort) (warnings []string) {
	var serviceNames []string
	for _, s := range services {
		if len(s.selector) > 0 { // the others are routed through the edges
			serviceNames = append(serviceNames, s.name)
		}
	}
	slices.Sort(serviceNames)
	for _, name := range slices.Compact(serviceNames) {
		warnings = append(warnings, function.ServiceWarning(name))
	}
	// If a GitOps tool is told to ignore the field, it applies the current number. Only a reset shows that it is not.
	resetCount, _ := countResets(cluster.replicaChanges[o.workloadRef], time.Now())
	mayBeIgnored := o.replicasOwnership.isGitOps && resetCount == 0
	if o.replicasOwnership.isSetInManifest() && !mayBeIgnored {
		warnings = append(warnings, function.ReplicasWarning)
	}
	if hpa := cluster.autoscalerByTarget[o.workloadRef]; hpa != nil && hpa.isManagedByKEDA {
		return warnings // KEDA cannot be told to ignore the field, and kedaConflictWarning has the remedy
	}
	if warning := resetWarning(cluster.replicaChanges[o.workloadRef], time.Now()); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

// recordUnscalableOwner remembers the owner of a pod that is annotated as a function, if the scaler cannot
// scale that owner.
func (cluster *clusterCache) recordUnscalableOwner(pod *corev1.Pod) {
	key := pod.Namespace + "/" + pod.Name
	delete(cluster.unscalableOwners, key)
	if !function.IsFunction(pod.Annotations) {
		return
	}
	owner := workloadRef{pod.Namespace, "Pod", pod.Name}
	if controller := metav1.GetControllerOfNoCopy(pod); controller != nil {
		owner.kind = controller.Kind
		owner.name = controller.Name
		if _, scalable := podOwner(pod); scalable {
			if controller.APIVersion == "apps/v1" {
				return
			}
			owner.kind += " (" + controller.APIVersion + ")" // such as OpenKruise's StatefulSet
		}
		if hash := pod.Labels[podinfo.RolloutHashLabel]; hash != "" && controller.Kind == "ReplicaSet" {
			owner.kind, owner.name = "Rollout", strings.TrimSuffix(controller.Name, "-"+hash)
		}
	}
	cluster.unscalableOwners[key] = owner
}

// unscalableWarning explains why name is not a function although its pods are annotated as one: their owner
// is of a kind that SlimFaas cannot scale. It returns "" if that is not the case.
func (cluster *clusterCache) unscalableWarning(name string) string {
	for _, r := range cluster.unscalableOwners {
		if name == r.name || name == r.name+"."+r.namespace {
			return function.UnscalableWarning(r.kind + " " + r.namespace + "/" + r.name)
		}
	}
	return ""
}
