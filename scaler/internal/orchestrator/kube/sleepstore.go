package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// sleepingConfigMap is the ConfigMap, in the scaler's own namespace, that stores each sleepRecord. An
// annotation on the workload (the Deployment or StatefulSet) would need the permission to patch workloads,
// which also allows changing their images.
const sleepingConfigMap = "slimfaas-sleeping"

// sleepStore reads and writes sleepingConfigMap.
type sleepStore struct {
	client    *apiclient.Client
	namespace string
}

// load returns the stored records, and those of them that are valid.
func (s sleepStore) load(ctx context.Context) (stored, valid sleepRecords, err error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	var configMap corev1.ConfigMap
	err = apiclient.Get(ctx, s.client.Core, s.namespace, "configmaps", sleepingConfigMap, &configMap)
	if err != nil {
		return nil, nil, fmt.Errorf("read ConfigMap %s: %w", sleepingConfigMap, err)
	}
	stored, valid = sleepRecords{}, sleepRecords{}
	for uid, encoded := range configMap.Data {
		var record sleepRecord
		err := json.Unmarshal([]byte(encoded), &record)
		stored[uid] = record // an invalid entry is removed by the next save
		if err == nil && record.Replicas > 0 {
			valid[uid] = record
		}
	}
	return stored, valid, nil
}

// save brings the ConfigMap up to date with current, the records in memory. stored is what the ConfigMap
// holds, and the result is what it holds afterwards.
func (s sleepStore) save(ctx context.Context, current, stored sleepRecords) (sleepRecords, error) {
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
	err = s.client.Core.Patch(types.MergePatchType).Namespace(s.namespace).Resource("configmaps").Name(sleepingConfigMap).
		Param("fieldManager", apiclient.UserAgent).Body(body).Do(ctx).Error()
	if err != nil {
		return stored, fmt.Errorf("write ConfigMap %s: %w", sleepingConfigMap, err)
	}
	return current, nil
}
