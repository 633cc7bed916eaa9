package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

// A Service may target an authenticating proxy in a sidecar, which calls sent straight to the application
// would bypass. The rules are those of FindPort in Kubernetes' endpointslice package.
func TestServiceTargetPortMayBeInSidecar(t *testing.T) {
	t.Parallel()
	restartAlways := corev1.ContainerRestartPolicyAlways
	proxy := testContainer("oauth2-proxy", intstr.IntOrString{}, "proxy", 4180)
	proxy.RestartPolicy = &restartAlways
	migration := testContainer("migrate", intstr.IntOrString{}, "proxy", 1)
	app := testContainer("app", intstr.IntOrString{}, "http", 8080)
	app.Ports = append(app.Ports, corev1.ContainerPort{Name: "proxy", ContainerPort: 53, Protocol: corev1.ProtocolUDP})
	pod, err := podinfo.Trim(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec:       corev1.PodSpec{InitContainers: []corev1.Container{migration, proxy}, Containers: []corev1.Container{app}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if pod, err = podinfo.Trim(pod); err != nil { // as in a streaming list
		t.Fatal(err)
	}
	s := servicePort{name: "web", port: testServicePort("", 80, "proxy")}
	if got, _ := s.resolveTargetPort(pod.(*corev1.Pod)); got != 4180 {
		t.Errorf("calls go to port %d, and kube-proxy sends them to 4180", got)
	}
}

// A container with a postStart hook accepts connections before the hook is done, but the kubelet marks it as
// started only afterwards.
func TestNoProbeDuringPostStartHook(t *testing.T) {
	t.Parallel()
	c := testContainer("app", intstr.IntOrString{}, "http", 8080)
	c.Lifecycle = &corev1.Lifecycle{
		PostStart: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"warm-up"}}},
	}
	pod, err := podinfo.Trim(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{c}},
	})
	if err != nil {
		t.Fatal(err)
	}
	trimmedContainer := &pod.(*corev1.Pod).Spec.Containers[0]
	started := true
	if readinessProbe, _ := edgeProbes(trimmedContainer, &corev1.ContainerStatus{}, 8080); readinessProbe != nil {
		t.Errorf("probe during the hook = %+v, want none", readinessProbe)
	}
	if readinessProbe, _ := edgeProbes(trimmedContainer, &corev1.ContainerStatus{Started: &started},
		8080); readinessProbe == nil {
		t.Error("no probe after the hook")
	}
}

// If a probe repeats a header, the kubelet sends all its values, except that only the first Host is used.
func TestRepeatedProbeHeaders(t *testing.T) {
	t.Parallel()
	httpGet := &corev1.HTTPGetAction{
		Port: intstr.FromInt32(8080),
		HTTPHeaders: []corev1.HTTPHeader{
			{Name: "Accept", Value: "text/html"}, {Name: "Accept", Value: "text/plain"},
			{Name: "Host", Value: "a.test"}, {Name: "Host", Value: "b.test"},
		},
	}
	got := toEdgeProbe(&corev1.Container{}, &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: httpGet}},
		8080).Headers
	if got["Accept"] != "text/html, text/plain" || got["Host"] != "a.test" {
		t.Errorf("probe headers = %v", got)
	}
}
