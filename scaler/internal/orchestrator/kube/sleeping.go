package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

// sleepingConfigMap is the ConfigMap, in the scaler's own namespace, that stores each sleepRecord. An
// annotation on the workload (the Deployment or StatefulSet) would need the permission to patch workloads,
// which also allows changing their images.
const sleepingConfigMap = "slimfaas-sleeping"

// sleepRecord records that SlimFaas scaled a workload to zero and that nothing has scaled it since. If the
// workload stops being a function, the scaler uses the record to start it again.
type sleepRecord struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind"`
	Name      string `json:"name"`
	// Generation is the workload's latest metadata.generation at which it was known to be at zero replicas
	// because of SlimFaas, and not because of its user.
	Generation int64 `json:"generation"`
	// Replicas is the count to scale back up to. It is stored because the annotation that it comes from may
	// be removed together with the one that makes the workload a function.
	Replicas int `json:"replicas"`
}

// sleepRecords are keyed by the UID of the workload.
type sleepRecords map[string]sleepRecord

func (r sleepRecord) ref() workloadRef { return workloadRef{r.Namespace, r.Kind, r.Name} }

// wakeReplicaCount returns the number of replicas to start a sleeping workload with. It returns fallback for
// a workload that is no longer a function and has no SlimFaas/ReplicasAtStart annotation.
func wakeReplicaCount(o *workloadObject, fallback int) int {
	if !function.IsFunction(o.annotations) && o.annotations[function.AnnotationReplicasAtStart] == "" {
		return fallback
	}
	spec, _ := function.Parse(o.name, o.annotations)
	return max(spec.ReplicasAtStart, spec.ReplicasMin, 1)
}

// rememberScaledToZero creates the sleepRecord for o, after the scaler has asked for zero replicas of it.
func (d *Driver) rememberScaledToZero(o *workloadObject) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sleepRecords[o.uid] = sleepRecord{
		Namespace:  o.namespace,
		Kind:       o.kind,
		Name:       o.name,
		Generation: o.generation + 1,
		Replicas:   wakeReplicaCount(o, 1),
	}
	d.updateSleepRecord(o.workloadRef)
}

// updateSleepRecord updates or deletes a workload's record after the cached workload has changed. The caller
// holds d.mu.
func (d *Driver) updateSleepRecord(r workloadRef) {
	o := d.cluster.workloads[r]
	if o == nil {
		d.sleepRecordsChanged.Send()
		return
	}
	record, ok := d.sleepRecords[o.uid]
	if !ok {
		return
	}
	d.sleepRecordsChanged.Send()
	switch {
	case o.generation < record.Generation: // the watch has not shown the scale to zero yet
	case o.replicas > 0, o.autoscalerSetting() == autoscalerExternal:
		delete(d.sleepRecords, o.uid)
	case o.generation > record.Generation+1:
		// The spec changed at least twice while no scaler watched. Its user may have scaled it up and back to
		// zero, so the zero can no longer be attributed to SlimFaas.
		delete(d.sleepRecords, o.uid)
		if !function.IsFunction(o.annotations) {
			const message = "No longer a function, but left at 0 replicas: it changed several times while no scaler was " +
				"watching, so it may have been scaled to 0 on purpose. Use kubectl scale to start it"
			d.log.Warn("workload not restored", "workload", r.key(), "reason", message)
			d.events.Record(o.reference(), corev1.EventTypeWarning, reasonNotRestored, message)
		}
	default:
		record.Generation, record.Replicas = o.generation, wakeReplicaCount(o, record.Replicas)
		d.sleepRecords[o.uid] = record
	}
}

// restoreWorkloads starts the workloads that SlimFaas put to sleep and that are no longer functions.
// postponed is true if one was skipped because mustStayAtZero returned true for it, or an old pod is stopping.
func (d *Driver) restoreWorkloads(
	ctx context.Context, mustStayAtZero func(name, namespace string) bool,
) (postponed bool, err error) {
	for o, replicas := range d.sweepSleepRecords() {
		d.mu.Lock()
		name := d.cluster.functionName(o.workloadRef)
		d.mu.Unlock()
		if mustStayAtZero(name, o.namespace) {
			postponed = true
			continue
		}
		requestCtx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
		resourceVersion, patchErr := d.patchScale(requestCtx, o, replicas)
		cancel()
		if apierrors.IsConflict(patchErr) {
			continue // the watch is about to show the newer object, which starts another pass
		}
		if errors.Is(patchErr, orchestrator.ErrReplicaStopping) {
			postponed = true
			continue
		}
		if patchErr != nil {
			err = fmt.Errorf("restore %s: %w", o.key(), patchErr)
			continue
		}
		d.cacheScaleResult(o, replicas, resourceVersion)
		d.log.Info("restored a sleeping workload that is no longer a function", "workload", o.key(), "replicas", replicas)
		d.events.Record(o.reference(), corev1.EventTypeNormal, reasonRestored,
			fmt.Sprintf("Scaled from 0 to %d: SlimFaas had put it to sleep, and it is no longer a function", replicas))
	}
	return postponed, err
}

// sweepSleepRecords returns the sleeping workloads that are no longer functions, each with the replica count to
// restore. It also drops the records of deleted workloads.
func (d *Driver) sweepSleepRecords() map[*workloadObject]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.activeWatch == nil {
		return nil // no watch is running, so the cache may be out of date
	}
	toRestore := map[*workloadObject]int{}
	for uid, record := range d.sleepRecords {
		o := d.cluster.workloads[record.ref()]
		switch {
		case o == nil || o.uid != uid:
			delete(d.sleepRecords, uid)
		case o.replicas == 0 && o.generation == record.Generation && !function.IsFunction(o.annotations):
			toRestore[o] = record.Replicas
		}
	}
	return toRestore
}

// loadSleepRecords adds the stored records to those in memory, and returns the stored ones.
func (d *Driver) loadSleepRecords(ctx context.Context) (sleepRecords, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	var configMap corev1.ConfigMap
	err := apiclient.Get(ctx, d.client.Core, d.scope.Own, "configmaps", sleepingConfigMap, &configMap)
	if err != nil {
		return nil, fmt.Errorf("read ConfigMap %s: %w", sleepingConfigMap, err)
	}
	stored := sleepRecords{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for uid, encoded := range configMap.Data {
		var record sleepRecord
		err := json.Unmarshal([]byte(encoded), &record)
		stored[uid] = record // an invalid entry is removed by the next save
		if err == nil && record.Replicas > 0 && record.Generation > d.sleepRecords[uid].Generation {
			d.sleepRecords[uid] = record
			if d.activeWatch != nil {
				d.updateSleepRecord(record.ref())
			}
		}
	}
	return stored, nil
}

// saveSleepRecords brings the ConfigMap up to date with the records in memory. stored is what the ConfigMap
// holds, and the result is what it holds afterwards.
func (d *Driver) saveSleepRecords(ctx context.Context, stored sleepRecords) (sleepRecords, error) {
	d.mu.Lock()
	current := maps.Clone(d.sleepRecords)
	d.mu.Unlock()
	if maps.Equal(current, stored) {
		return stored, nil
	}
	changes := map[string]any{}
	for uid := range stored {
		if _, ok := current[uid]; !ok {
			changes[uid] = nil
		}
	}
	for uid, record := range current {
		if record == stored[uid] {
			continue
		}
		encoded, err := json.Marshal(record)
		if err != nil {
			return stored, fmt.Errorf("encode the record of %s: %w", record.Name, err)
		}
		changes[uid] = string(encoded)
	}
	body, err := json.Marshal(map[string]any{"data": changes})
	if err != nil {
		return stored, fmt.Errorf("encode a patch: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	err = d.client.Core.Patch(types.MergePatchType).Namespace(d.scope.Own).Resource("configmaps").Name(
		sleepingConfigMap).
		Param("fieldManager", apiclient.UserAgent).Body(body).Do(ctx).Error()
	if err != nil {
		return stored, fmt.Errorf("write ConfigMap %s: %w", sleepingConfigMap, err)
	}
	return current, nil
}
