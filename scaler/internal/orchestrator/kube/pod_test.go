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
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/function"
)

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

// replicaFromPodWithoutHints converts a pod as if nothing were known about its workload, its Services or its past
// readiness.
func replicaFromPodWithoutHints(pod *corev1.Pod) orchestrator.Replica {
	return replicaFromPod(pod, portHints{}.chooseTarget(pod), false)
}

func TestPodPhase(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		pod               *corev1.Pod
		wantPhase         orchestrator.Phase
		wantWasReady      bool
		wantUnschedulable bool
		wantDetail        string
	}{
		"ready": {pod: podtest.New(), wantPhase: orchestrator.Ready, wantWasReady: true},
		"an address, not ready yet": {
			pod: podtest.New(notReadySince(podtest.StartTime.Add(-time.Second))), wantPhase: orchestrator.Starting,
			wantDetail: "not ready yet",
		},
		"was ready": {
			pod: podtest.New(notReadySince(podtest.StartTime.Add(time.Minute))), wantPhase: orchestrator.NotReady,
			wantWasReady: true,
			wantDetail:   "not ready yet",
		},
		"no address yet": {
			pod:       podtest.New(notReadySince(podtest.StartTime), func(p *corev1.Pod) { p.Status.PodIP = "" }),
			wantPhase: orchestrator.Pending,
		},
		"terminating, though ready": {
			pod:       podtest.New(func(p *corev1.Pod) { now := metav1.NewTime(podtest.StartTime); p.DeletionTimestamp = &now }),
			wantPhase: orchestrator.TerminatingOrFailed, wantDetail: "terminating",
		},
		"evicted": {
			pod:       podtest.New(func(p *corev1.Pod) { p.Status.Phase, p.Status.Reason = corev1.PodFailed, "Evicted" }),
			wantPhase: orchestrator.TerminatingOrFailed, wantDetail: "failed: Evicted",
		},
		"unschedulable": {
			pod: podtest.New(func(p *corev1.Pod) {
				p.Status = corev1.PodStatus{
					Phase: corev1.PodPending,
					Conditions: []corev1.PodCondition{{
						Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable,
						Message: "0/1 nodes are available",
					}},
				}
			}), wantPhase: orchestrator.Pending, wantUnschedulable: true, wantDetail: "Unschedulable: 0/1 nodes are available",
		},
		"an image that cannot be pulled": {
			pod: podtest.New(withWaitingContainer("ImagePullBackOff", "no such image", 0)), wantPhase: orchestrator.Pending,
			wantDetail: "container web: ImagePullBackOff: no such image",
		},
		"a long non-ASCII message": {
			pod:       podtest.New(withWaitingContainer("ImagePullBackOff", strings.Repeat("é", 200), 0)),
			wantPhase: orchestrator.Pending, wantDetail: "container web: ImagePullBackOff: " + strings.Repeat("é", 133) + "…",
		},
		"crashes": {
			pod: podtest.New(withWaitingContainer("CrashLoopBackOff", "", 3)), wantPhase: orchestrator.Pending,
			wantDetail: "container web: CrashLoopBackOff",
		},
		"another container crashes": {
			pod: podtest.New(notReadySince(podtest.StartTime.Add(-time.Second)), func(p *corev1.Pod) {
				p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, corev1.ContainerStatus{
					Name: "side",
					State: corev1.ContainerState{
						Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: "back-off 10s"},
					},
					LastTerminationState: corev1.ContainerState{
						Terminated: &corev1.ContainerStateTerminated{ExitCode: 3, Message: "starting\nno such book\n"},
					},
				})
			}), wantPhase: orchestrator.Pending,
			wantDetail: `container side: CrashLoopBackOff (it exited with code 3, last error: "no such book"): back-off 10s`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := replicaFromPodWithoutHints(test.pod)
			if got.Phase != test.wantPhase {
				t.Errorf("Phase = %v, want %v", got.Phase, test.wantPhase)
			}
			if got.WasReady != test.wantWasReady {
				t.Errorf("WasReady = %t, want %t", got.WasReady, test.wantWasReady)
			}
			if got.Unschedulable != test.wantUnschedulable {
				t.Errorf("Unschedulable = %v, want %v", got.Unschedulable, test.wantUnschedulable)
			}
			if got.Detail != test.wantDetail {
				t.Errorf("NotReadyReason = %q, want %q", got.Detail, test.wantDetail)
			}
		})
	}
}

func TestContainerRestartChangesInstance(t *testing.T) {
	t.Parallel()
	restarted := podtest.New(func(p *corev1.Pod) { p.Status.ContainerStatuses[0].RestartCount = 1 })
	if a, b := replicaFromPodWithoutHints(podtest.New()).Instance,
		replicaFromPodWithoutHints(restarted).Instance; a == b {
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
		pod              *corev1.Pod
		wantPorts        []uint32
		wantProbePath    string
		wantNoEarlyProbe bool
	}{
		"one port": {pod: podtest.New(), wantPorts: []uint32{8080}, wantProbePath: "/health"},
		"only a probe": {
			pod: podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0].Ports = nil }), wantPorts: []uint32{8080},
			wantProbePath: "/health",
		},
		"no port": {
			pod: podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0] = corev1.Container{Name: "web"} }),
		},
		"no probe": {
			pod: podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = nil }), wantPorts: []uint32{8080},
		},
		"exec": {
			pod: podtest.New(withProbe(corev1.ProbeHandler{Exec: &corev1.ExecAction{}})), wantPorts: []uint32{8080},
			wantNoEarlyProbe: true,
		},
		"gRPC": {
			pod: podtest.New(withProbe(corev1.ProbeHandler{GRPC: &corev1.GRPCAction{Port: 8080}})), wantPorts: []uint32{8080},
			wantNoEarlyProbe: true,
		},
		"TCP": {
			pod:       podtest.New(withProbe(corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(8080)}})),
			wantPorts: []uint32{8080},
		},
		"TCP on another port": {
			pod:       podtest.New(withProbe(corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(1)}})),
			wantPorts: []uint32{8080}, wantNoEarlyProbe: true,
		},
		"HTTPS": {
			pod: podtest.New(withProbe(corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{Scheme: "HTTPS", Port: intstr.FromInt32(8080)},
			})), wantPorts: []uint32{8080}, wantNoEarlyProbe: true,
		},
		"a header": {
			pod: podtest.New(withProbe(corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{HTTPHeaders: []corev1.HTTPHeader{{Name: "Host"}}, Port: intstr.FromInt32(8080)},
			})), wantPorts: []uint32{8080}, wantProbePath: "/",
		},
		"success threshold of 2": {
			pod:       podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe.SuccessThreshold = 2 }),
			wantPorts: []uint32{8080}, wantNoEarlyProbe: true,
		},
		"initialDelaySeconds is ignored": {
			pod:       podtest.New(func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe.InitialDelaySeconds = 30 }),
			wantPorts: []uint32{8080}, wantProbePath: "/health",
		},
		"HTTP on another port": {
			pod: podtest.New(withProbe(corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "up", Port: intstr.FromInt32(9)}}),
				func(
					p *corev1.Pod,
				) {
					p.Spec.Containers[0].Ports[0].Name = "http"
				}), wantPorts: []uint32{8080}, wantNoEarlyProbe: true,
		},
		"a readiness gate": {pod: podtest.New(withReadinessGate), wantPorts: []uint32{8080}, wantNoEarlyProbe: true},
		"a second container with a probe": {
			pod: podtest.New(func(p *corev1.Pod) {
				p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "proxy", ReadinessProbe: &corev1.Probe{}})
			}), wantPorts: []uint32{8080}, wantNoEarlyProbe: true,
		},
		"a probed sidecar": {pod: podtest.New(withProbedSidecar), wantPorts: []uint32{8080}, wantNoEarlyProbe: true},
		"a second container without a probe": {
			pod: podtest.New(func(p *corev1.Pod) {
				p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "log"})
			}),
			wantPorts: []uint32{8080}, wantProbePath: "/health",
		},
		"UDP ports are ignored": {
			pod: podtest.New(func(p *corev1.Pod) {
				p.Spec.Containers[0].Ports = []corev1.ContainerPort{
					{Name: "web", ContainerPort: 53, Protocol: corev1.ProtocolUDP}, {Name: "http", ContainerPort: 80},
				}
			}),
			wantPorts: []uint32{80}, wantNoEarlyProbe: true,
		},
		"port named http in the second container": {
			pod: podtest.New(func(p *corev1.Pod) {
				p.Spec.Containers[0].ReadinessProbe = nil
				p.Spec.Containers = append(p.Spec.Containers, corev1.Container{
					Name:  "b",
					Ports: []corev1.ContainerPort{{ContainerPort: 9, Name: "x"}, {ContainerPort: 90, Name: "http"}},
					ReadinessProbe: &corev1.Probe{
						ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "up", Port: intstr.FromString("http")}},
					},
				})
				p.Status.ContainerStatuses = append(p.Status.ContainerStatuses, corev1.ContainerStatus{Name: "b"})
			}), wantPorts: []uint32{90, 8080, 9}, wantProbePath: "/up",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := replicaFromPodWithoutHints(test.pod)
			if len(got.Ports) != len(test.wantPorts) {
				t.Fatalf("Ports = %v, want %v", got.Ports, test.wantPorts)
			}
			if (got.ReadinessProbe == nil) != test.wantNoEarlyProbe {
				t.Errorf("ReadinessProbe = %+v, want nil: %t", got.ReadinessProbe, test.wantNoEarlyProbe)
			}
			if got.ReadinessProbe != nil && got.ReadinessProbe.Path != test.wantProbePath {
				t.Errorf("ReadinessProbe.Path = %q, want %q", got.ReadinessProbe.Path, test.wantProbePath)
			}
			if got.StartupProbe != nil {
				t.Errorf("StartupProbe = %+v, want nil", got.StartupProbe)
			}
			for i := range got.Ports {
				if got.Ports[i] != test.wantPorts[i] {
					t.Errorf("ports %v, want %v", got.Ports, test.wantPorts)
				}
			}
		})
	}
}

// Like the kubelet, an edge (which probes starting pods itself) runs the startup probe before the readiness probe.
func TestStartupProbeRunsFirst(t *testing.T) {
	t.Parallel()
	started := true
	httpProbe := func(path string) *corev1.Probe {
		return &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: path, Port: intstr.FromInt32(8080)}},
		}
	}
	execProbe := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{}}}
	withStartupProbe := func(probe *corev1.Probe) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Spec.Containers[0].StartupProbe = probe }
	}
	withoutReadinessProbe := func(p *corev1.Pod) { p.Spec.Containers[0].ReadinessProbe = nil }
	withStartupPassed := func(p *corev1.Pod) { p.Status.ContainerStatuses[0].Started = &started }
	for name, test := range map[string]struct {
		pod                        *corev1.Pod
		wantReadiness, wantStartup *function.Health
	}{
		"both by HTTP": {podtest.New(withStartupProbe(httpProbe("/started"))), &function.Health{Path: "/health"},
			&function.Health{Path: "/started"}},
		"startup probe only": {podtest.New(withStartupProbe(httpProbe("/started")), withoutReadinessProbe),
			&function.Health{Path: "/started"}, nil},
		"exec startup probe": {podtest.New(withStartupProbe(execProbe)), nil, nil},
		"startup probe has succeeded": {podtest.New(withStartupProbe(execProbe), withStartupPassed),
			&function.Health{Path: "/health"}, nil},
		"startup probe on another container": {podtest.New(func(p *corev1.Pod) {
			p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "proxy", StartupProbe: execProbe})
		}), nil, nil},
	} {
		if got := replicaFromPodWithoutHints(test.pod); !reflect.DeepEqual(got.ReadinessProbe, test.wantReadiness) ||
			!reflect.DeepEqual(got.StartupProbe, test.wantStartup) {
			t.Errorf("%s: Health = %+v, Startup = %+v", name, got.ReadinessProbe, got.StartupProbe)
		}
	}
}

func TestPodOwner(t *testing.T) {
	t.Parallel()
	isController := true
	for name, test := range map[string]struct {
		pod  *corev1.Pod
		want workloadRef
	}{
		"a Deployment": {podtest.New(), workloadRef{"ns", kindDeployment, "web"}},
		"a Deployment whose name ends with the hash": {podtest.New(func(p *corev1.Pod) {
			p.Labels[podinfo.TemplateHashLabel] = "b"
			p.OwnerReferences[0].Name = "a-b-b"
		}), workloadRef{"ns", kindDeployment, "a-b"}},
		"a standalone ReplicaSet": {podtest.New(func(p *corev1.Pod) { p.OwnerReferences[0].Name = "web" }), workloadRef{}},
		"a name with a different suffix": {podtest.New(func(p *corev1.Pod) {
			p.OwnerReferences[0].Name = "web-5d9"
		}), workloadRef{}},
		"no owner": {podtest.New(func(p *corev1.Pod) { p.OwnerReferences = nil }), workloadRef{}},
		"a Job":    {podtest.New(func(p *corev1.Pod) { p.OwnerReferences[0].Kind = "Job" }), workloadRef{}},
		"a StatefulSet": {podtest.New(func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{{Kind: kindStatefulSet, Name: "db", Controller: &isController}}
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
		"ready": podtest.New(), "crashes": podtest.New(withWaitingContainer("CrashLoopBackOff", "x", 3)),
		"was ready": podtest.New(notReadySince(podtest.StartTime.Add(time.Minute))),
		"gated":     podtest.New(withReadinessGate), "has a sidecar": podtest.New(withProbedSidecar),
	} {
		want := replicaFromPodWithoutHints(pod)
		wantOwner, _ := podOwner(pod)
		trimmed, err := podinfo.Trim(pod.DeepCopy())
		if err != nil {
			t.Fatal(err)
		}
		got := trimmed.(*corev1.Pod)
		gotOwner, _ := podOwner(got)
		if r := replicaFromPodWithoutHints(got); r.Phase != want.Phase || r.Detail != want.Detail ||
			r.Instance != want.Instance ||
			!reflect.DeepEqual(r.ReadinessProbe, want.ReadinessProbe) || !reflect.DeepEqual(r.StartupProbe, want.StartupProbe) ||
			r.WasReady != want.WasReady || gotOwner != wantOwner {
			t.Errorf("%s: %+v, want %+v", name, r, want)
		}
	}
}

func TestExitOfInitContainerIsReportedBeforeItsBackOff(t *testing.T) {
	t.Parallel()
	for exitCode, want := range map[int32]function.Cause{0: "", 1: function.CauseCrashed} {
		pod := podtest.New(func(p *corev1.Pod) {
			p.Status.Conditions = nil
			p.Status.ContainerStatuses[0].State = corev1.ContainerState{
				Waiting: &corev1.ContainerStateWaiting{Reason: "PodInitializing"},
			}
			p.Status.InitContainerStatuses = []corev1.ContainerStatus{{
				Name:  "connect",
				State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: exitCode}},
			}}
		})
		got := replicaFromPod(pod, callTarget{container: &pod.Spec.Containers[0], port: 8080}, false)
		if got.Cause != want || got.CrashCount != 0 {
			t.Errorf("exit code %d: Cause = %q with %d crashes, want %q with none", exitCode, got.Cause, got.CrashCount, want)
		}
	}
}
