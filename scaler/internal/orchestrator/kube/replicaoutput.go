package kube

import (
	"context"
	"fmt"
	"io"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// CopyReplicaOutput implements orchestrator.OutputReader. It reads the log of the first container in the
// function's template, and of those that have crashed.
func (d *Driver) CopyReplicaOutput(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	_, o, err := d.view.lookupFunction(function)
	if err != nil {
		return fmt.Errorf("read the output of %s: %w", function, err)
	}
	var pod *corev1.Pod
	d.view.withLatest(func(cluster *clusterCache) {
		for _, tracked := range cluster.podsByOwner[o.workloadRef] {
			if tracked.pod.Name == replica ||
				(replica == "" && (pod == nil || pod.CreationTimestamp.Before(&tracked.pod.CreationTimestamp))) {
				pod = tracked.pod
			}
		}
	})
	if pod == nil {
		return fmt.Errorf("%w: %s has no such pod, and Kubernetes keeps no logs of deleted pods",
			orchestrator.ErrNotFound, function)
	}
	var mainContainer string // the API server requires a name if the pod has several containers
	for _, name := range slices.Backward(o.containerNames) {
		if slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == name }) {
			mainContainer = name
		}
	}
	read := func(w io.Writer, podOptions *corev1.PodLogOptions) error {
		return d.podLogs.CopyAndMapErrors(ctx, w, function, pod.Namespace, pod.Name, podOptions)
	}
	return podlog.CopyWithCrashes(w, pod, mainContainer, options, read)
}
