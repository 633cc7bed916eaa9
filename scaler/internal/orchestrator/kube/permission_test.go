package kube

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// readerRoleManifest lets the user %[2]s watch the functions of the namespace %[1]s.
const readerRoleManifest = `
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: functions, namespace: %[1]s}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: functions, namespace: %[1]s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: functions}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: %[2]s}]
`

// A forbidden namespace does not hide the others, and becomes visible once the permission is granted.
func TestConformanceOfForbiddenNamespace(t *testing.T) {
	t.Parallel()
	allowedNamespace, config := createTestNamespace(t)
	forbiddenNamespace, _ := createTestNamespace(t)
	user := "reader-" + allowedNamespace
	kubectl(t, fmt.Sprintf(readerRoleManifest, allowedNamespace, user), "apply", "-f", "-")
	_, recorder := watchAs(t, user, config, allowedNamespace, forbiddenNamespace, allowedNamespace)
	// createTestNamespace puts a function named "single" into each namespace.
	recorder.waitForFunction(t, "single."+allowedNamespace)

	kubectl(t, fmt.Sprintf(readerRoleManifest, forbiddenNamespace, user), "apply", "-f", "-")
	recorder.waitForFunction(t, "single."+forbiddenNamespace)
}

// listerRoleManifest lets the user %[1]s watch all functions, and list the Namespaces without watching them.
const listerRoleManifest = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: %[1]s}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get, list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: %[1]s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %[1]s}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: %[1]s}]
`

func TestConformanceOfResourceThatMayOnlyBeListed(t *testing.T) {
	t.Parallel()
	namespace, config := createTestNamespace(t)
	user := "lister-" + namespace
	manifest := fmt.Sprintf(listerRoleManifest, user)
	kubectl(t, manifest, "apply", "-f", "-")
	defer kubectl(t, manifest, "delete", "-f", "-")
	driver, recorder := watchAs(t, user, config, namespace, "*")
	recorder.waitForFunction(t, "single."+namespace)
	missing := driver.MissingPermissions()
	if !slices.ContainsFunc(missing, func(p orchestrator.MissingPermission) bool { return p.Resource == "namespaces" }) {
		t.Errorf("MissingPermissions() = %v, want namespaces among them", missing)
	}
}

// watchAs runs a driver with the permissions of a user until the test ends.
func watchAs(
	t *testing.T, user string, config *clientcmdapi.Config, ownNamespace string, namespaces ...string,
) (*Driver, *scaleRecorder) {
	t.Helper()
	for _, auth := range config.AuthInfos {
		auth.Impersonate = user
	}
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*config, kubeconfig); err != nil {
		t.Fatal(err)
	}
	driver, err := New(Options{
		Kubeconfig:   kubeconfig,
		OwnNamespace: ownNamespace,
		Namespaces:   namespaces,
	})
	if err != nil {
		t.Fatal(err)
	}
	driver.permissions.PollInterval = time.Second
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	recorder := &scaleRecorder{scales: map[string]orchestrator.ScaleResult{}, changed: make(chan struct{}, 1)}
	wg.Go(func() { _ = driver.Watch(t.Context(), recorder) })
	return driver, recorder
}
