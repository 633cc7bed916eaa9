package kube

import (
	"context"
	"fmt"
	"io"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

const (
	// maxOutputBytes is how much of a run's output is kept.
	maxOutputBytes = 8 << 10
	// maxOutputLines is how many lines are requested, because the kubelet can only tail by lines.
	maxOutputLines = 1000
)

// readOutputTail returns the last maxOutputBytes of an attempt's output.
func (s *runSession) readOutputTail(ctx context.Context, request outputRequest) (string, error) {
	var tail tailBuffer
	err := s.copyLog(ctx, &tail, request.namespace, request.pod, &corev1.PodLogOptions{
		Container: request.container, Previous: request.previous, TailLines: new(int64(maxOutputLines)),
	})
	if strings.HasPrefix(string(tail.kept), noLogPrefix) {
		return "", err // the container never started
	}
	return strings.ToValidUTF8(string(tail.kept), "�"), err
}

// noLogPrefix starts the kubelet's response, sent with status 200, when a container has no log.
const noLogPrefix = "unable to retrieve container logs for "

func (d *Driver) copyLog(ctx context.Context, w io.Writer, namespace, pod string, options *corev1.PodLogOptions) error {
	stream, err := d.jobClient.core.Get().Namespace(namespace).Resource("pods").Name(pod).SubResource(
		"log").VersionedParams(options, parameterCodec).Stream(ctx)
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // a body that was only read
	if _, err := io.Copy(w, stream); err != nil {
		return fmt.Errorf("read the log of pod %s: %w", pod, err)
	}
	return nil
}

// tailBuffer is a writer that keeps the last maxOutputBytes written to it.
type tailBuffer struct{ kept []byte }

func (b *tailBuffer) Write(p []byte) (int, error) {
	b.kept = append(b.kept, p...)
	if excess := len(b.kept) - maxOutputBytes; excess > 0 {
		b.kept = append(b.kept[:0], b.kept[excess:]...)
	}
	return len(p), nil
}
