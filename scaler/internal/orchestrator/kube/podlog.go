package kube

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

const (
	// maxOutputBytes is how much of the output of a job run is kept.
	maxOutputBytes = 8 << 10
	// maxOutputLines is how many lines are requested, because the kubelet can only tail by lines.
	maxOutputLines = 1000
)

// readOutputTail returns the last maxOutputBytes of the log of the terminated container that request names.
func (s *jobWatchSession) readOutputTail(ctx context.Context, request outputRequest) (string, error) {
	var tail tailBuffer
	err := s.copyLog(ctx, &tail, request.namespace, request.podName, &corev1.PodLogOptions{
		Container: request.container,
		Previous:  request.isPreviousContainer,
		TailLines: new(int64(maxOutputLines)),
	})
	if strings.HasPrefix(string(tail.data), missingLogMessagePrefix) {
		return "", err // the container never started
	}
	return strings.ToValidUTF8(string(tail.data), "�"), err
}

// missingLogMessagePrefix starts the kubelet's response, sent with status 200, when a container has no log.
const missingLogMessagePrefix = "unable to retrieve container logs for "

// newPodLogOptions translates options for a container. The API server rounds Since down to a whole second.
func newPodLogOptions(container string, options logquery.Options) *corev1.PodLogOptions {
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

// copyPodLog writes the log of a pod's main container, preceded by the last output of whatever has crashed: an init
// container or a sidecar that is down, and the main container's previous run. read copies the log of one container.
func copyPodLog(
	w io.Writer, pod *corev1.Pod, mainContainer string, options logquery.Options,
	read func(io.Writer, *corev1.PodLogOptions) error,
) error {
	for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		earlier := newPodLogOptions(status.Name, options)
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
		var output tailBuffer
		if err := read(&output, earlier); err != nil {
			return err
		}
		if _, err := w.Write(output.wholeLines()); err != nil {
			return err
		}
	}
	return read(w, newPodLogOptions(mainContainer, options))
}

// lineCounter is a writer that counts newlines.
type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

func (d *Driver) copyLog(ctx context.Context, w io.Writer, namespace, pod string, options *corev1.PodLogOptions) error {
	stream, err := d.jobClient.Core.Get().Namespace(namespace).Resource("pods").Name(pod).SubResource(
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

// tailBuffer is a writer that keeps the last maxOutputBytes written to it.
type tailBuffer struct{ data []byte }

func (b *tailBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p...)
	if excess := len(b.data) - maxOutputBytes; excess > 0 {
		b.data = append(b.data[:0], b.data[excess:]...)
	}
	return len(p), nil
}

// wholeLines returns the log without a first line that may have been cut, and with a final newline. It returns nothing
// if the kubelet has no log.
func (b *tailBuffer) wholeLines() []byte {
	text := bytes.TrimSuffix(b.data, []byte("\n"))
	if len(text) == 0 || bytes.HasPrefix(text, []byte(missingLogMessagePrefix)) {
		return nil
	}
	if len(b.data) == maxOutputBytes {
		text = text[bytes.IndexByte(text, '\n')+1:]
	}
	return append(text, '\n')
}
