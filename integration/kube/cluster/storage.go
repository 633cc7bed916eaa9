package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// volumeCount is the number of PersistentVolumes available to tests. None is used twice, so it must exceed the number
// of claims that all tests of a suite make together.
const volumeCount = 100

// createStorage creates a default StorageClass and a pool of PersistentVolumes. They have the type "local"
// rather than "hostPath", because Kubernetes does not apply a pod's fsGroup to hostPath volumes, and the
// SlimFaas queue, which does not run as root, could not write to them.
func (c *Cluster) createStorage(ctx context.Context) error {
	var manifest strings.Builder
	manifest.WriteString(`apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`)
	nodes := c.nodes()
	for i := range volumeCount {
		dir := filepath.Join(c.dir, "volumes", fmt.Sprint(i))
		if err := os.MkdirAll(dir, 0o777); err != nil {
			return fmt.Errorf("make a volume: %w", err)
		}
		fmt.Fprintf(&manifest, `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-%d}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: local
  local: {path: %s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}
`, i, dir, nodes[i%len(nodes)].name)
	}
	createCmd := exec.CommandContext(ctx, "kubectl", "--kubeconfig", c.Kubeconfig(), "create", "-f", "-")
	createCmd.Stdin = strings.NewReader(manifest.String())
	if out, err := createCmd.CombinedOutput(); err != nil {
		return fmt.Errorf("make the volumes: %w: %s", err, out)
	}
	return nil
}
