package kube

import (
	"reflect"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

var noon = time.Date(2026, 11, 29, 12, 0, 0, 0, time.UTC)

// testPod returns a ready pod of the Deployment web at 10.0.0.1:8080, with the modifiers applied.
func testPod(modifiers ...func(*corev1.Pod)) *corev1.Pod {
	controller := true
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "ns", Name: "web-5d9f-abcde", UID: "u1", Labels: map[string]string{podTemplateHashLabel: "5d9f"},
			OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-5d9f", Controller: &controller}},
		},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Name: "web", Ports: []corev1.ContainerPort{{ContainerPort: 8080}},
			ReadinessProbe: &corev1.Probe{
				ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/health", Port: intstr.FromInt32(8080)}},
			},
		}}},
		Status: corev1.PodStatus{
			Phase: corev1.PodRunning, PodIP: "10.0.0.1",
			Conditions: []corev1.PodCondition{
				{Type: corev1.PodReady, Status: corev1.ConditionTrue}, {Type: corev1.PodScheduled, Status: corev1.ConditionTrue},
			},
			ContainerStatuses: []corev1.ContainerStatus{
				{
					Name: "web", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(noon)}},
				},
			},
		},
	}
	for _, modify := range modifiers {
		modify(p)
	}
	return p
}

func notReadySince(when time.Time) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Status.Conditions[0].Status, p.Status.Conditions[0].LastTransitionTime = corev1.ConditionFalse, metav1.NewTime(when)
	}
}

func withWaitingContainer(reason, message string, restarts int32) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.Status.Conditions[0].Status = corev1.ConditionFalse
		p.Status.ContainerStatuses[0].State = corev1.ContainerState{
			Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message},
		}
		p.Status.ContainerStatuses[0].RestartCount = restarts
	}
}

// replicaWithoutHints converts a pod without any port hints or readiness history.
func replicaWithoutHints(pod *corev1.Pod) orchestrator.Replica {
	return replicaFromPod(pod, portHints{}.chooseTarget(pod), false)
}

func TestPodPhase(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		pod           *corev1.Pod
		phase         orchestrator.Phase
		wasReady      bool
		unschedulable bool
		detail        string
	}{
		"ready": {pod: testPod(), phase: orchestrator.Ready, wasReady: true},
		"an address, not ready yet": {
			pod: testPod(notReadySince(noon.Add(-time.Second))), phase: orchestrator.Starting, detail: "not ready yet",
		},
		"was ready": {
			pod: testPod(notReadySince(noon.Add(time.Minute))), phase: orchestrator.NotReady, wasReady: true,
			detail: "not ready yet",
		},
		"no address yet": {
			pod: testPod(notReadySince(noon), func(p *corev1.Pod) { p.Status.PodIP = "" }), phase: orchestrator.Pending,
		},
		"terminating, though ready": {
			pod:   testPod(func(p *corev1.Pod) { now := metav1.NewTime(noon); p.DeletionTimestamp = &now }),
			phase: orchestrator.Gone, detail: "terminating",
		},
		"evicted": {
			pod:   testPod(func(p *corev1.Pod) { p.Status.Phase, p.Status.Reason = corev1.PodFailed, "Evicted" }),
			phase: orchestrator.Gone, detail: "failed: Evicted",
		},
		"unschedulable": {
			pod: testPod(func(p *corev1.Pod) {
				p.Status = corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{
					Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
					Message: "0/1 nodes are available",
				}}}
			}), phase: orchestrator.Pending, unschedulable: true, detail: "Unschedulable: 0/1 nodes are available",
		},
		"an image that cannot be pulled": {
			pod: testPod(withWaitingContainer("ImagePullBackOff", "no such image", 0)), phase: orchestrator.Pending,
			detail: "container web: ImagePullBackOff: no such image",
		},
		"a long non-ASCII message": {
			pod:   testPod(withWaitingContainer("ImagePullBackOff", strings.Repeat("é", 200), 0)),
			phase: orchestrator.Pending, detail: "container web: ImagePullBackOff: " + strings.Repeat("é", 133),
		},
		"crashes": {
			pod: testPod(withWaitingContainer("CrashLoopBackOff", "", 3)), phase: orchestrator.Pending,
			detail: "container web: CrashLoopBackOff",
		},
		"another container crashes": {
			pod: testPod(notReadySince(noon.Add(-time.Second)), func(p *corev1.Pod) {
				p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, corev1.ContainerStatus{
					Name: "side", State: corev1.ContainerState{
						Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: "back-off 10s"},
					},
					LastTerminationState: corev1.ContainerState{
						Terminated: &corev1.ContainerStateTerminated{ExitCode: 3, Message: "starting\nno such book\n"},
					},
				})
			}), phase: orchestrator.Pending,
			detail: `container side: CrashLoopBackOff (it ended with exit code 3 after "no such book"): back-off 10s`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := replicaWithoutHints(test.pod)
			if got.Phase != test.phase || got.WasReady != test.wasReady || got.Unschedulable != test.unschedulable ||
				got.Detail != test.detail {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestContainerRestartChangesInstance(t *testing.T) {
	t.Parallel()
	restarted := testPod(func(p *corev1.Pod) { p.Status.ContainerStatuses[0].RestartCount = 1 })
	if a, b := replicaWithoutHints(testPod()).Instance, replicaWithoutHints(restarted).Instance; a == b {
		t.Errorf("both instances are %q", a)
	}
}

func withReadinessGate(p *corev1.Pod) {
	p.Spec.ReadinessGates = []corev1.PodReadinessGate{{ConditionType: "example.com/registered"}}
}

func withProbedSidecar(p *corev1.Pod) {
	always := corev1.ContainerRestartPolicyAlways
	p.Spec.InitContainers = []corev1.Container{
		{Name: "setup"}, {Name: "proxy", RestartPolicy: &always, ReadinessProbe: &corev1.Probe{}},
	}
}

func TestPortsAndProbes(t *testing.T) {
	t.Parallel()
	withProbe := func(h corev1.ProbeHandler) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = &corev1.Probe{ProbeHandler: h} }
	}
	for name, test := range map[string]struct {
		pod         *corev1.Pod
		ports       []uint32
		path        string
		noEdgeProbe bool
	}{
		"one port": {pod: testPod(), ports: []uint32{8080}, path: "/health"},
		"only a probe": {
			pod: testPod(func(p *corev1.Pod) { p.Spec.Containers[0].Ports = nil }), ports: []uint32{8080}, path: "/health",
		},
		"no port": {
			pod: testPod(func(p *corev1.Pod) { p.Spec.Containers[0] = corev1.Container{Name: "web"} }),
		},
		"no probe": {
			pod: testPod(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = nil }), ports: []uint32{8080},
		},
		"exec": {
			pod: testPod(withProbe(corev1.ProbeHandler{Exec: &corev1.ExecAction{}})), ports: []uint32{8080}, noEdgeProbe: true,
		},
		"gRPC": {
			pod: testPod(withProbe(corev1.ProbeHandler{GRPC: &corev1.GRPCAction{Port: 8080}})), ports: []uint32{8080},
			noEdgeProbe: true,
		},
		"TCP": {
			pod:   testPod(withProbe(corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(8080)}})),
			ports: []uint32{8080},
		},
		"TCP on another port": {
			pod:   testPod(withProbe(corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(1)}})),
			ports: []uint32{8080}, noEdgeProbe: true,
		},
		"HTTPS": {
			pod: testPod(withProbe(corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{Scheme: "HTTPS", Port: intstr.FromInt32(8080)},
			})), ports: []uint32{8080}, noEdgeProbe: true,
		},
		"a header": {
			pod: testPod(withProbe(corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{HTTPHeaders: []corev1.HTTPHeader{{Name: "Host"}}, Port: intstr.FromInt32(8080)},
			})), ports: []uint32{8080}, path: "/",
		},
		"success threshold of 2": {
			pod:   testPod(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe.SuccessThreshold = 2 }),
			ports: []uint32{8080}, noEdgeProbe: true,
		},
		"a delay changes nothing": {
			pod:   testPod(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe.InitialDelaySeconds = 30 }),
			ports: []uint32{8080}, path: "/health",
		},
		"HTTP on another port": {
			pod: testPod(withProbe(corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "up", Port: intstr.FromInt32(9)}}),
				func(
					p *corev1.Pod,
				) {
					p.Spec.Containers[0].Ports[0].Name = "http"
				}), ports: []uint32{8080}, noEdgeProbe: true,
		},
		"a readiness gate": {pod: testPod(withReadinessGate), ports: []uint32{8080}, noEdgeProbe: true},
		"a probed neighbour": {
			pod: testPod(func(p *corev1.Pod) {
				p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "proxy", ReadinessProbe: &corev1.Probe{}})
			}), ports: []uint32{8080}, noEdgeProbe: true,
		},
		"a probed sidecar": {pod: testPod(withProbedSidecar), ports: []uint32{8080}, noEdgeProbe: true},
		"a neighbour without a probe": {
			pod:   testPod(func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "log"}) }),
			ports: []uint32{8080}, path: "/health",
		},
		"UDP ports are ignored": {
			pod: testPod(func(p *corev1.Pod) {
				p.Spec.Containers[0].Ports = []corev1.ContainerPort{
					{Name: "web", ContainerPort: 53, Protocol: corev1.ProtocolUDP}, {Name: "http", ContainerPort: 80},
				}
			}),
			ports: []uint32{80}, noEdgeProbe: true,
		},
		"port named http in the second container": {
			pod: testPod(func(p *corev1.Pod) {
				p.Spec.Containers[0].ReadinessProbe = nil
				p.Spec.Containers = append(p.Spec.Containers, corev1.Container{
					Name: "b", Ports: []corev1.ContainerPort{{ContainerPort: 9, Name: "x"}, {ContainerPort: 90, Name: "http"}},
					ReadinessProbe: &corev1.Probe{
						ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "up", Port: intstr.FromString("http")}},
					},
				})
				p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, corev1.ContainerStatus{Name: "b"})
			}), ports: []uint32{90, 8080, 9}, path: "/up",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := replicaWithoutHints(test.pod)
			if len(got.Ports) != len(test.ports) || (got.Health == nil) != test.noEdgeProbe ||
				got.Health != nil && got.Health.Path != test.path || got.Startup != nil {
				t.Fatalf("got %+v", got)
			}
			for i := range got.Ports {
				if got.Ports[i] != test.ports[i] {
					t.Errorf("ports %v, want %v", got.Ports, test.ports)
				}
			}
		})
	}
}

// Like the kubelet, an edge runs the startup probe before the readiness probe.
func TestStartupProbeRunsFirst(t *testing.T) {
	t.Parallel()
	started := true
	httpProbe := func(path string) *corev1.Probe {
		return &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: path, Port: intstr.FromInt32(8080)}},
		}
	}
	exec := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{}}}
	withStartupProbe := func(probe *corev1.Probe) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers[0].StartupProbe = probe }
	}
	withoutReadinessProbe := func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = nil }
	withStartupPassed := func(p *corev1.Pod) { p.Status.ContainerStatuses[0].Started = &started }
	for name, test := range map[string]struct {
		pod            *corev1.Pod
		ready, startup *function.Health
	}{
		"both by HTTP": {testPod(withStartupProbe(httpProbe("/started"))), &function.Health{Path: "/health"},
			&function.Health{Path: "/started"}},
		"startup probe only": {testPod(withStartupProbe(httpProbe("/started")), withoutReadinessProbe),
			&function.Health{Path: "/started"}, nil},
		"exec startup probe": {testPod(withStartupProbe(exec)), nil, nil},
		"startup probe has succeeded": {testPod(withStartupProbe(exec), withStartupPassed),
			&function.Health{Path: "/health"}, nil},
		"startup probe on another container": {testPod(func(p *corev1.Pod) {
			p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "proxy", StartupProbe: exec})
		}), nil, nil},
	} {
		if got := replicaWithoutHints(test.pod); !reflect.DeepEqual(got.Health, test.ready) ||
			!reflect.DeepEqual(got.Startup, test.startup) {
			t.Errorf("%s: Health = %+v, Startup = %+v", name, got.Health, got.Startup)
		}
	}
}

func TestPodOwner(t *testing.T) {
	t.Parallel()
	controller := true
	for name, test := range map[string]struct {
		pod  *corev1.Pod
		want workloadRef
	}{
		"a Deployment": {testPod(), workloadRef{"ns", kindDeployment, "web"}},
		"its name holds the hash": {testPod(func(p *corev1.Pod) {
			p.Labels[podTemplateHashLabel] = "b"
			p.OwnerReferences[0].Name = "a-b-b"
		}), workloadRef{"ns", kindDeployment, "a-b"}},
		"a standalone ReplicaSet":        {testPod(func(p *corev1.Pod) { p.OwnerReferences[0].Name = "web" }), workloadRef{}},
		"a name with a different suffix": {testPod(func(p *corev1.Pod) { p.OwnerReferences[0].Name = "web-5d9" }), workloadRef{}},
		"no owner":                       {testPod(func(p *corev1.Pod) { p.OwnerReferences = nil }), workloadRef{}},
		"a Job":                          {testPod(func(p *corev1.Pod) { p.OwnerReferences[0].Kind = "Job" }), workloadRef{}},
		"a StatefulSet": {testPod(func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{{Kind: kindStatefulSet, Name: "db", Controller: &controller}}
		}), workloadRef{"ns", kindStatefulSet, "db"}},
	} {
		if got, _ := podOwner(test.pod); got != test.want {
			t.Errorf("%s: %+v, want %+v", name, got, test.want)
		}
	}
}

// A trimmed pod yields the same replica and owner as the full one.
func TestTrimPodKeepsUsedFields(t *testing.T) {
	t.Parallel()
	for name, pod := range map[string]*corev1.Pod{
		"ready": testPod(), "crashes": testPod(withWaitingContainer("CrashLoopBackOff", "x", 3)),
		"was ready": testPod(notReadySince(noon.Add(time.Minute))),
		"gated":     testPod(withReadinessGate), "has a sidecar": testPod(withProbedSidecar),
	} {
		want := replicaWithoutHints(pod)
		wantOwner, _ := podOwner(pod)
		trimmed, err := trimPod(pod.DeepCopy())
		if err != nil {
			t.Fatal(err)
		}
		got := trimmed.(*corev1.Pod)
		gotOwner, _ := podOwner(got)
		if r := replicaWithoutHints(got); r.Phase != want.Phase || r.Detail != want.Detail || r.Instance != want.Instance ||
			!reflect.DeepEqual(r.Health, want.Health) || !reflect.DeepEqual(r.Startup, want.Startup) ||
			r.WasReady != want.WasReady || gotOwner != wantOwner {
			t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
}
