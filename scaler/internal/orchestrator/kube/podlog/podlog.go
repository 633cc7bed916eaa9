// Package podlog reads the logs of pods, for functions and for jobs.
package podlog

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

const (
	// maxOutputBytes is how much of the output of a job run is kept.
	maxOutputBytes = 8 << 10
	// MaxLines is how many lines are requested, because the kubelet can only tail by lines.
	MaxLines = 1000
)

// MissingLogPrefix starts the kubelet's response, sent with status 200, when a container has no log.
const MissingLogPrefix = "unable to retrieve container logs for "

// NewOptions translates options for a container. The API server rounds Since down to a whole second.
func NewOptions(container string, options logquery.Options) *corev1.PodLogOptions {
	podOptions := &corev1.PodLogOptions{
		Container:  container,
		TailLines:  new(int64(options.TailLines)),
		Follow:     options.Follow,
		Timestamps: options.Timestamps,
	}
	if !options.Since.IsZero() {
		podOptions.SinceTime = &metav1.Time{Time: options.Since}
	}
	return podOptions
}

// CopyWithCrashes writes the log of a pod's main container, preceded by the last output of whatever has crashed: an
// init container or a sidecar that is down, and the main container's previous run. read copies the log of one
// container.
func CopyWithCrashes(
	w io.Writer, pod *corev1.Pod, mainContainer string, options logquery.Options,
	read func(io.Writer, *corev1.PodLogOptions) error,
) error {
	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		earlier := NewOptions(status.Name, options)
		earlier.Follow = false
		// For a container that is down, the kubelet returns the last run by itself.
		lastEnd := cmp.Or(status.State.Terminated, status.LastTerminationState.Terminated)
		isRunning := status.State.Running != nil
		switch isMain := status.Name == mainContainer; {
		case lastEnd == nil:
			continue
		case isMain && isRunning && !options.Follow: // a follower starts again after each restart, and has seen that run
			var currentLines lineCounter
			if err := read(&currentLines, earlier); err != nil {
				return err
			}
			earlier.Previous = true
			earlier.TailLines = new(int64(options.TailLines - int(currentLines)))
		case isMain, isRunning, lastEnd.ExitCode == 0:
			continue
		}
		if *earlier.TailLines <= 0 {
			continue
		}
		var output TailBuffer
		if err := read(&output, earlier); err != nil {
			return err
		}
		if _, err := w.Write(output.wholeLines()); err != nil {
			return err
		}
	}
	return read(w, NewOptions(mainContainer, options))
}

// lineCounter is a writer that counts newlines.
type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// TailBuffer is a writer that keeps the last maxOutputBytes written to it.
type TailBuffer struct{ data []byte }

// Write appends p, and drops the oldest bytes beyond the limit.
func (b *TailBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p...)
	if excess := len(b.data) - maxOutputBytes; excess > 0 {
		b.data = append(b.data[:0], b.data[excess:]...)
	}
	return len(p), nil
}

// String returns the bytes that are kept.
func (b *TailBuffer) String() string { return string(b.data) }

// wholeLines returns the log without a first line that may have been cut, and with a final newline. It returns nothing
// if the kubelet has no log.
func (b *TailBuffer) wholeLines() []byte {
	text := bytes.TrimSuffix(b.data, []byte("\n"))
	if len(text) == 0 || bytes.HasPrefix(text, []byte(MissingLogPrefix)) {
		return nil
	}
	if len(b.data) == maxOutputBytes {
		text = text[bytes.IndexByte(text, '\n')+1:]
	}
	return append(text, '\n')
}

// Permission is the RBAC rule, as YAML, that the scaler's Role needs to read logs.
const Permission = `- {apiGroups: [""], resources: [pods/log], verbs: [get]}`

// Reader reads logs from the API server.
type Reader struct{ Client *apiclient.Client }

// Copy writes the log of one container to w.
func (r Reader) Copy(ctx context.Context, w io.Writer, namespace, pod string, options *corev1.PodLogOptions) error {
	stream, err := r.Client.Core.Get().Namespace(namespace).Resource("pods").Name(pod).SubResource(
		"log").VersionedParams(options, apiclient.ParameterCodec()).Stream(ctx)
	if err != nil {
		return err
	}
	defer stream.Close()
	if _, err := io.Copy(w, stream); err != nil {
		return fmt.Errorf("read the log of pod %s: %w", pod, err)
	}
	return nil
}

// CopyAndMapErrors calls Copy and maps its errors to those of package orchestrator. A container that
// has not started yet counts as having an empty log. runOrFunction is the name to use in errors.
func (r Reader) CopyAndMapErrors(
	ctx context.Context, w io.Writer, runOrFunction, namespace, pod string, options *corev1.PodLogOptions,
) error {
	err := r.Copy(ctx, w, namespace, pod, options)
	switch {
	case err == nil, apierrors.IsBadRequest(err): // BadRequest means that the container has not started
		return nil
	case apierrors.IsNotFound(err):
		return fmt.Errorf("read the output of %s: %w: its pod is gone", runOrFunction, orchestrator.ErrNotFound)
	case apiclient.IsForbidden(err):
		return fmt.Errorf("read the output of %s: %w: add to the scaler's Role in %s: %s",
			runOrFunction, orchestrator.ErrRefused, namespace, Permission)
	}
	return fmt.Errorf("read the output of %s: %w: %w", runOrFunction, orchestrator.ErrUnreachable, err)
}
