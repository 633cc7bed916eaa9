package kube

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// A function is warned about once minResets of the scaler's changes were undone within resetWindow.
	minResets   = 3
	resetWindow = time.Hour
	// maxChanges is how many changes of a function's replicas are remembered.
	maxChanges = 16

	// rolloutHashLabel is to an Argo Rollout what hashLabel is to a Deployment.
	rolloutHashLabel = "rollouts-pod-template-hash"
)

// replicaChange is one change of a function's spec.replicas.
type replicaChange struct {
	at         time.Time
	generation int64
	from, to   int
	manager    string // the field manager that made it, or empty if unknown
}

// replicasOwnership describes who sets the replicas of a workload, as far as its metadata shows.
type replicasOwnership struct {
	manager    string // a field manager of spec.replicas; there is none after a scale to 0
	inManifest bool   // an applied manifest has the field
}

// replicasFields is the part of managedFields that is kept.
const replicasFields = `{"f:spec":{"f:replicas":{}}}`

// replicasManagers returns the entries that own spec.replicas, reduced to that field.
func replicasManagers(entries []metav1.ManagedFieldsEntry) (kept []metav1.ManagedFieldsEntry) {
	for i := range entries {
		entry := &entries[i]
		var fields struct {
			Spec struct {
				Replicas *struct{} `json:"f:replicas"`
			} `json:"f:spec"`
		}
		if entry.FieldsV1 == nil || json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) != nil ||
			fields.Spec.Replicas == nil {
			continue
		}
		kept = append(kept, metav1.ManagedFieldsEntry{
			Manager: entry.Manager, Operation: entry.Operation, Subresource: entry.Subresource,
			FieldsV1: metav1.NewFieldsV1(replicasFields),
		})
	}
	return kept
}

// lastAppliedHasReplicas reports whether the manifest of the last client-side kubectl apply set the replicas.
func lastAppliedHasReplicas(annotations map[string]string) bool {
	var manifest struct {
		Spec struct {
			Replicas *int `json:"Replicas"`
		} `json:"Spec"`
	}
	err := json.Unmarshal([]byte(annotations[corev1.LastAppliedConfigAnnotation]), &manifest)
	return err == nil && manifest.Spec.Replicas != nil
}

// trimWorkloadMeta keeps the annotations that concern SlimFaas and, of a function, what readReplicasOwnership needs.
func trimWorkloadMeta(meta *metav1.ObjectMeta, template map[string]string) {
	annotations, managed := relevantAnnotations(meta.Annotations, nil), meta.ManagedFields
	meta.Labels, meta.ManagedFields = nil, nil
	if function.IsFunction(relevantAnnotations(annotations, template)) {
		meta.ManagedFields = replicasManagers(managed)
		if lastAppliedHasReplicas(meta.Annotations) {
			annotations[corev1.LastAppliedConfigAnnotation] = `{"spec":{"replicas":0}}`
		}
	}
	meta.Annotations = annotations
}

func readReplicasOwnership(meta *metav1.ObjectMeta) replicasOwnership {
	ownership := replicasOwnership{inManifest: lastAppliedHasReplicas(meta.Annotations)}
	managers := replicasManagers(meta.ManagedFields)
	for i := range managers {
		entry := &managers[i]
		ownership.manager = cmp.Or(ownership.manager, entry.Manager)
		if entry.Operation == metav1.ManagedFieldsOperationApply && entry.Subresource == "" {
			ownership.inManifest = true
		}
	}
	return ownership
}

// noteReplicaChange remembers who changed the replicas of a function.
func (v *view) noteReplicaChange(old, o *object) {
	if old.replicas == o.replicas || !function.IsFunction(o.annotations) {
		return
	}
	changes := v.changes[o.ref]
	change := replicaChange{
		at: time.Now(), generation: o.generation, from: old.replicas, to: o.replicas, manager: o.ownership.manager,
	}
	v.changes[o.ref] = append(changes[max(0, len(changes)+1-maxChanges):], change)
}

// claimReplicaChange marks a change as the scaler's own. The watch may have shown it first, without a manager.
func (v *view) claimReplicaChange(r ref, generation int64) {
	for i := range v.changes[r] {
		if change := &v.changes[r][i]; change.generation == generation {
			change.manager = userAgent
		}
	}
}

// resetWarning returns a warning if something else keeps undoing the scaler's changes, and otherwise "".
func resetWarning(changes []replicaChange, now time.Time) string {
	var resets int
	var last replicaChange
	for i := 1; i < len(changes); i++ {
		ours, next := changes[i-1], changes[i]
		if ours.manager == userAgent && next.manager != userAgent && next.to == ours.from && now.Sub(next.at) < resetWindow {
			resets++
			last = next
		}
	}
	if resets < minResets {
		return ""
	}
	who := "something else"
	if last.manager != "" {
		who += fmt.Sprintf(" (field manager %q)", last.manager)
	}
	return fmt.Sprintf("%s keeps resetting its replicas to %d, at least %d times in the last hour; "+
		"make that controller or GitOps tool ignore spec.replicas", who, last.to, resets)
}

// scalingWarnings returns warnings about Services, manifests and controllers that interfere with scaling a
// function.
func (v *view) scalingWarnings(o *object, services []*servicePort) (all []string) {
	var names []string
	for _, s := range services {
		names = append(names, s.name)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		all = append(all, function.ServiceWarning(name))
	}
	if o.ownership.inManifest {
		all = append(all, function.ReplicasWarning)
	}
	if warning := resetWarning(v.changes[o.ref], time.Now()); warning != "" {
		all = append(all, warning)
	}
	return all
}

// noteUnscalable remembers the owner of a pod that is annotated as a function, if the scaler cannot scale that owner.
func (v *view) noteUnscalable(pod *corev1.Pod) {
	key := pod.Namespace + "/" + pod.Name
	delete(v.unscalable, key)
	if !function.IsFunction(pod.Annotations) {
		return
	}
	top := ref{pod.Namespace, "Pod", pod.Name}
	if controller := metav1.GetControllerOfNoCopy(pod); controller != nil {
		top.kind, top.name = controller.Kind, controller.Name
		if _, scalable := podOwner(pod); scalable {
			if controller.APIVersion == "apps/v1" {
				return
			}
			top.kind += " (" + controller.APIVersion + ")" // such as OpenKruise's StatefulSet
		}
		if hash := pod.Labels[rolloutHashLabel]; hash != "" && controller.Kind == "ReplicaSet" {
			top.kind, top.name = "Rollout", strings.TrimSuffix(controller.Name, "-"+hash)
		}
	}
	v.unscalable[key] = top
}

// unscalableWarning returns why the annotated pods of an owner do not make a function of that name, or "".
func (v *view) unscalableWarning(name string) string {
	for _, r := range v.unscalable {
		if name == r.name || name == r.name+"."+r.namespace {
			return function.UnscalableWarning(r.kind + " " + r.namespace + "/" + r.name)
		}
	}
	return ""
}

var _ orchestrator.Diagnoser = (*Driver)(nil)

// WhyNoFunction implements orchestrator.Diagnoser.
func (d *Driver) WhyNoFunction(name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.view == nil {
		return ""
	}
	return d.view.unscalableWarning(name)
}
