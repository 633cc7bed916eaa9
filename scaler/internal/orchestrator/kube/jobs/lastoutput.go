package jobs

import (
	"context"
	"strings"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podlog"
)

const (
	// lastOutputTimeout is how long the deletion of a run waits for what the run has printed so far.
	lastOutputTimeout = 3 * time.Second
	// maxLastOutputFollow ends the reading of a log whose pod does not stop.
	maxLastOutputFollow = time.Hour
)

// lastOutput is the end of the log of a run that is being stopped. Kubernetes deletes a log with its pod, as soon as
// the container has exited, so it has to be read while the run stops.
type lastOutput struct {
	mu       sync.Mutex
	before   podlog.TailBuffer // read before the deletion
	followed podlog.TailBuffer // read again, until the container exits
}

// Write adds to the followed log.
func (o *lastOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.followed.Write(p)
}

func (o *lastOutput) text() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, log := range []string{o.followed.String(), o.before.String()} {
		if log != "" && !strings.HasPrefix(log, podlog.MissingLogPrefix) {
			return strings.ToValidUTF8(log, "\uFFFD")
		}
	}
	return ""
}

// keepLastOutput starts reading the log of an unfinished run that is about to be deleted, unless it has already.
func (r *Runner) keepLastOutput(ctx context.Context, j *batchv1.Job, pods map[string]*corev1.Pod) {
	pod, output := newestPod(pods), &lastOutput{}
	if pod == nil || runFromJob(j, pods).Phase.IsTerminal() {
		return
	}
	if !r.current.Load().tryAddLastOutput(j.Name, output) {
		return
	}
	options := corev1.PodLogOptions{Container: mainContainerName(j), TailLines: new(int64(podlog.MaxLines))}
	// The errors are ignored, because a run must be stopped even if its log cannot be read.
	var before podlog.TailBuffer
	readCtx, cancel := context.WithTimeout(ctx, lastOutputTimeout)
	defer cancel()
	_ = r.podLogs.Copy(readCtx, &before, j.Namespace, pod.Name, &options)
	output.mu.Lock()
	output.before = before
	output.mu.Unlock()
	options.Follow = true
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLastOutputFollow)
		defer cancel()
		_ = r.podLogs.Copy(ctx, output, j.Namespace, pod.Name, &options)
	}()
}

// tryAddLastOutput stores output for a run, unless the run is unknown or already has one.
func (s *session) tryAddLastOutput(name string, output *lastOutput) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.snapshotDelivered || s.kubeJobs[name] == nil || s.lastOutputs[name] != nil {
		return false
	}
	s.lastOutputs[name] = output
	return true
}

// publishLastOutput sends the sink a run's last state, just before its deletion. The caller holds mu.
func (s *session) publishLastOutput(name string) {
	if output := s.lastOutputs[name]; output != nil {
		run := s.runState(name)
		run.Output = output.text()
		s.sink.RunChanged(run)
	}
}

// readOutputTail returns the last maxOutputBytes of the log of the terminated container that request names.
func (s *session) readOutputTail(ctx context.Context, request outputRequest) (string, error) {
	var tail podlog.TailBuffer
	err := s.podLogs.Copy(ctx, &tail, request.namespace, request.podName, &corev1.PodLogOptions{
		Container: request.container,
		Previous:  request.isPreviousContainer,
		TailLines: new(int64(podlog.MaxLines)),
	})
	if strings.HasPrefix(tail.String(), podlog.MissingLogPrefix) {
		return "", err // the container never started
	}
	return strings.ToValidUTF8(tail.String(), "�"), err
}
