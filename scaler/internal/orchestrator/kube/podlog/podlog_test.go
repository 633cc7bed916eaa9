package podlog

import (
	"io"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

func TestLogOptionsBecomeQueryParameters(t *testing.T) {
	t.Parallel()
	for options, want := range map[logquery.Options]string{
		{TailLines: 5}: "container=web&tailLines=5",
		{Follow: true, Timestamps: true, Since: time.Unix(60, 5)}: "container=web&follow=true&" +
			"sinceTime=1970-01-01T00%3A01%3A00Z&tailLines=0&timestamps=true",
	} {
		query, err := apiclient.ParameterCodec().EncodeParameters(NewOptions("web", options), corev1.SchemeGroupVersion)
		if err != nil || query.Encode() != want {
			t.Errorf("%+v: got %s, %v; want %s", options, query.Encode(), err, want)
		}
	}
}

func TestPodLogIncludesCrashedContainers(t *testing.T) {
	t.Parallel()
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	waiting := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}}
	crashed := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1}}
	completed := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}
	var never corev1.ContainerState
	tests := []struct {
		name                           string
		init, lastInit, main, lastMain corev1.ContainerState
		options                        logquery.Options
		want                           string
	}{
		{"healthy", completed, never, running, never, logquery.Options{TailLines: 9}, "web 1\nweb 2\n"},
		{"init has recovered", completed, crashed, running, never, logquery.Options{TailLines: 9}, "web 1\nweb 2\n"},
		{"in back-off", completed, never, waiting, crashed, logquery.Options{TailLines: 9}, "web 1\nweb 2\n"},
		{"restarted", completed, never, running, crashed, logquery.Options{TailLines: 3}, "old web 2\nweb 1\nweb 2\n"},
		{"restarted long ago", completed, never, running, crashed, logquery.Options{TailLines: 2}, "web 1\nweb 2\n"},
		{"followed", completed, never, running, crashed, logquery.Options{TailLines: 9, Follow: true}, "web 1\nweb 2\n"},
		{"init crashes", waiting, crashed, waiting, never, logquery.Options{TailLines: 1}, "init 2\nweb 2\n"},
	}
	read := func(w io.Writer, options *corev1.PodLogOptions) error {
		name := options.Container
		if options.Previous {
			name = "old " + name
		}
		lines := []string{name + " 1\n", name + " 2\n"}
		_, err := io.WriteString(w, strings.Join(lines[max(0, 2-*options.TailLines):], ""))
		return err
	}
	for _, tt := range tests {
		var pod corev1.Pod
		pod.Status.InitContainerStatuses = []corev1.ContainerStatus{
			{Name: "init", State: tt.init, LastTerminationState: tt.lastInit},
		}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{
			{Name: "web", State: tt.main, LastTerminationState: tt.lastMain},
		}
		var got strings.Builder
		if err := CopyWithCrashes(&got, &pod, "web", tt.options, read); err != nil || got.String() != tt.want {
			t.Errorf("%s: CopyWithCrashes() wrote %q, %v; want %q", tt.name, &got, err, tt.want)
		}
	}
}

func TestTailBufferKeepsLastBytes(t *testing.T) {
	var tail TailBuffer
	for range 3 {
		if _, err := tail.Write([]byte(strings.Repeat("a", maxOutputBytes/2) + "b")); err != nil {
			t.Fatal(err)
		}
	}
	if len(tail.data) != maxOutputBytes || tail.data[maxOutputBytes-1] != 'b' {
		t.Errorf("%d bytes are kept", len(tail.data))
	}
}
