package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/shared/function"
)

// sleepingConfigMap stores the sleep records in the scaler's own namespace. An annotation on the workload would need
// the permission to patch workloads, which also allows changing their images.
const sleepingConfigMap = "slimfaas-sleeping"

// sleepRecord records that SlimFaas scaled a workload to zero and that nothing has scaled it since. If the
// workload stops being a function, the scaler uses the record to start it again.
type sleepRecord struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind"`
	Name      string `json:"name"`
	// Generation is the workload's last generation at which SlimFaas was known to be responsible for the
	// zero.
	Generation int64 `json:"generation"`
	// Replicas is the number to restore, kept because the annotations may all be removed together.
	Replicas int `json:"replicas"`
}

// sleepRecords are keyed by the UID of the workload.
type sleepRecords map[string]sleepRecord

func (r sleepRecord) ref() ref { return ref{r.Namespace, r.Kind, r.Name} }

// startCount returns the number of replicas with which a workload wakes. A former function without
// SlimFaas/ReplicasAtStart gets asFunction, the number that it had as a function.
func startCount(o *object, asFunction int) int {
	if !function.IsFunction(o.annotations) && o.annotations[function.AnnotationReplicasAtStart] == "" {
		return asFunction
	}
	spec, _ := function.Parse(o.name, o.annotations)
	return max(spec.ReplicasAtStart, spec.ReplicasMin, 1)
}

// recordSleep records that the scaler has asked for zero replicas of o.
func (d *Driver) recordSleep(o *object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sleeping[o.uid] = sleepRecord{
		Namespace: o.namespace, Kind: o.kind, Name: o.name, Generation: o.generation + 1, Replicas: startCount(o, 1),
	}
	d.updateSleepRecord(o.ref)
}

// updateSleepRecord brings the record of a workload up to date with the view. The caller holds mu.
func (d *Driver) updateSleepRecord(r ref) {
	o := d.view.objects[r]
	if o == nil {
		d.sleepChanged.Send()
		return
	}
	record, ok := d.sleeping[o.uid]
	if !ok {
		return
	}
	d.sleepChanged.Send()
	switch {
	case o.generation < record.Generation: // the watch has not shown the sleep yet
	case o.replicas > 0:
		delete(d.sleeping, o.uid)
	case o.generation > record.Generation+1:
		// Two changes that no scaler saw may have been its user scaling it up and back to zero.
		delete(d.sleeping, o.uid)
		if !function.IsFunction(o.annotations) {
			const message = "It is no function any more, but stays at 0 replicas: it changed several times while no " +
				"scaler watched, so its user may have scaled it to 0. Use kubectl scale to start it"
			d.log.Warn("workload not restored", "workload", r.key(), "reason", message)
			d.recordEvent(o, corev1.EventTypeWarning, reasonNotRestored, message)
		}
	default:
		record.Generation, record.Replicas = o.generation, startCount(o, record.Replicas)
		d.sleeping[o.uid] = record
	}
}

// restoreWorkloads starts the workloads that SlimFaas put to sleep and that are no longer functions.
// postponed is true if one of them has to wait because it is held at zero.
func (d *Driver) restoreWorkloads(
	ctx context.Context, isHeld func(name, namespace string) bool,
) (postponed bool, err error) {
	for o, replicas := range d.findAbandoned() {
		d.mu.Lock()
		name := d.view.functionName(o.ref)
		d.mu.Unlock()
		if isHeld(name, o.namespace) {
			postponed = true
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, requestTimeout)
		resourceVersion, failure := d.patchScale(bounded, o, replicas)
		cancel()
		if apierrors.IsConflict(failure) {
			continue // the watch is about to show the newer object, which starts another pass
		}
		if failure != nil {
			err = fmt.Errorf("restore %s: %w", o.key(), failure)
			continue
		}
		d.applyScaleToView(o, replicas, resourceVersion)
		d.log.Info("restored a sleeping workload that is no longer a function", "workload", o.key(), "replicas", replicas)
		d.recordEvent(o, corev1.EventTypeNormal, reasonRestored,
			fmt.Sprintf("Scaled from 0 to %d: SlimFaas had put it to sleep, and it is no function any more", replicas))
	}
	return postponed, err
}

// findAbandoned returns the sleeping workloads that are no longer functions, each with the replica count to
// restore. It also drops the records of deleted workloads.
func (d *Driver) findAbandoned() map[*object]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.session == nil {
		return nil // the view may be out of date
	}
	abandoned := map[*object]int{}
	for uid, record := range d.sleeping {
		o := d.view.objects[record.ref()]
		switch {
		case o == nil || o.uid != uid:
			delete(d.sleeping, uid)
		case o.replicas == 0 && o.generation == record.Generation && !function.IsFunction(o.annotations):
			abandoned[o] = record.Replicas
		}
	}
	return abandoned
}

// loadSleepRecords adds the stored records to those in memory, and returns the stored ones.
func (d *Driver) loadSleepRecords(ctx context.Context) (sleepRecords, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var configMap corev1.ConfigMap
	err := d.client.get(ctx, d.client.core, d.ownNamespace, "configmaps", sleepingConfigMap, &configMap)
	if err != nil {
		return nil, fmt.Errorf("read ConfigMap %s: %w", sleepingConfigMap, err)
	}
	stored := sleepRecords{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for uid, text := range configMap.Data {
		var record sleepRecord
		err := json.Unmarshal([]byte(text), &record)
		stored[uid] = record // an invalid entry is removed by the next save
		if err == nil && record.Replicas > 0 && record.Generation > d.sleeping[uid].Generation {
			d.sleeping[uid] = record
			if d.session != nil {
				d.updateSleepRecord(record.ref())
			}
		}
	}
	return stored, nil
}

// saveSleepRecords writes the differences between the records in memory and stored, and returns what is stored now.
func (d *Driver) saveSleepRecords(ctx context.Context, stored sleepRecords) (sleepRecords, error) {
	d.mu.Lock()
	current := maps.Clone(d.sleeping)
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
		text, err := json.Marshal(record)
		if err != nil {
			return stored, fmt.Errorf("encode the record of %s: %w", record.Name, err)
		}
		changes[uid] = string(text)
	}
	body, err := json.Marshal(map[string]any{"data": changes})
	if err != nil {
		return stored, fmt.Errorf("encode a patch: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, shortRequestTimeout)
	defer cancel()
	err = d.client.core.Patch(types.MergePatchType).Namespace(d.ownNamespace).Resource("configmaps").Name(
		sleepingConfigMap).
		Param("fieldManager", userAgent).Body(body).Do(ctx).Error()
	if err != nil {
		return stored, fmt.Errorf("write ConfigMap %s: %w", sleepingConfigMap, err)
	}
	return current, nil
}
