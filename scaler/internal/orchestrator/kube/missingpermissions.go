package kube

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

var _ orchestrator.PermissionReporter = (*Driver)(nil)

func permissionKey(resource, namespace string) string { return resource + " " + namespace }

// MissingPermissions implements orchestrator.PermissionReporter.
func (d *Driver) MissingPermissions() []orchestrator.MissingPermission {
	d.mu.Lock()
	defer d.mu.Unlock()
	var missing []orchestrator.MissingPermission
	for _, key := range slices.Sorted(maps.Keys(d.missingPermissions)) {
		missing = append(missing, d.missingPermissions[key])
	}
	return missing
}

// clearMissingPermission records that a request for the resource was allowed.
func (d *Driver) clearMissingPermission(resource, namespace string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.missingPermissions, permissionKey(resource, namespace))
}
