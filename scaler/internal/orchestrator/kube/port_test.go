package kube

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

// testContainer returns a container with an optional readiness probe on probePort. ports alternates names and
// numbers.
func testContainer(name string, probePort intstr.IntOrString, ports ...any) corev1.Container {
	c := corev1.Container{Name: name}
	for i := 0; i < len(ports); i += 2 {
		c.Ports = append(c.Ports, corev1.ContainerPort{Name: ports[i].(string), ContainerPort: int32(ports[i+1].(int))})
	}
	if probePort != (intstr.IntOrString{}) {
		c.ReadinessProbe = &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/up", Port: probePort}},
		}
	}
	return c
}

// webService returns a Service that selects the pods with app=web.
func webService(name string, ports ...corev1.ServicePort) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name},
		Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": "web"}, Ports: ports},
	}
}

// testServicePort returns a Service port whose target is a number, a name or nil.
func testServicePort(name string, number int32, target any) corev1.ServicePort {
	p := corev1.ServicePort{Name: name, Port: number}
	switch to := target.(type) {
	case int:
		p.TargetPort = intstr.FromInt32(int32(to))
	case string:
		p.TargetPort = intstr.FromString(to)
	}
	return p
}

// The cases follow the order of precedence of the port selection rules. Each case also contains a port that
// the next rule would choose, to show that the earlier rule wins.
func TestPortSelection(t *testing.T) {
	t.Parallel()
	noProbe := intstr.IntOrString{}
	meshedContainers := []corev1.Container{
		testContainer("linkerd-proxy", intstr.FromInt32(4191), "http", 4143, "http-admin", 4191),
		testContainer("app", intstr.FromInt32(3), "x", 1, "http-api", 2, "web", 4),
	}
	for _, test := range []struct {
		name               string
		portAnnotation     string
		services           []*corev1.Service
		containers         []corev1.Container
		templateContainers []string // container names in the template; defaults to app
		wantPort           uint32
		wantReason         string
	}{
		{
			name: "SlimFaas/Port", portAnnotation: " 9 ",
			services: []*corev1.Service{webService("web", testServicePort("", 80, 8))}, containers: meshedContainers,
			wantPort: 9, wantReason: "SlimFaas/Port",
		},
		{
			name:     "a Service's target port that no container declares",
			services: []*corev1.Service{webService("web", testServicePort("", 80, 8))}, containers: meshedContainers,
			wantPort: 8, wantReason: "port 80 of Service web",
		},
		{
			name:     "a Service's named target port",
			services: []*corev1.Service{webService("web", testServicePort("", 80, "x"))}, containers: meshedContainers,
			wantPort: 1, wantReason: "port 80 of Service web",
		},
		{
			name: "a Service without a targetPort", services: []*corev1.Service{webService("web", testServicePort("", 8, nil))},
			containers: meshedContainers, wantPort: 8, wantReason: "port 8 of Service web",
		},
		{
			name: "a Service whose named target port does not exist is ignored", services: []*corev1.Service{
				webService("web", testServicePort("", 80, "y")),
			}, containers: meshedContainers, wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "the Service port named http is preferred", containers: meshedContainers,
			services: []*corev1.Service{
				webService("web", testServicePort("grpc", 80, 10), testServicePort("https", 443, 11),
					testServicePort("http2", 90, 12), testServicePort("http", 91, 13)),
			},
			wantPort: 13, wantReason: "port http of Service web",
		},
		{
			name: "then a Service port whose name starts with http", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("grpc", 80, 10), testServicePort("https", 443, 11),
					testServicePort("http2", 90, 12)),
			}, wantPort: 12, wantReason: "port http2 of Service web",
		},
		{
			name: "then Service port 80", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("a", 70, 10), testServicePort("b", 443, 11), testServicePort("c", 80, 12)),
			}, wantPort: 12, wantReason: "port c of Service web",
		},
		{
			name: "then Service port 443", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("a", 70, 10), testServicePort("b", 443, 11)),
			}, wantPort: 11, wantReason: "port b of Service web",
		},
		{
			name: "then the first Service port that is not for metrics", containers: meshedContainers,
			services: []*corev1.Service{
				webService("web", testServicePort("metrics", 80, 9), testServicePort("a", 70, 10), testServicePort("b", 60, 11)),
			}, wantPort: 10, wantReason: "port a of Service web",
		},
		{
			name: "Service ports for metrics and administration are ignored", containers: meshedContainers,
			services: []*corev1.Service{
				webService("web", testServicePort("prometheus", 80, 9), testServicePort("admin", 81, 9)),
			}, wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "the Service named like the workload is preferred", containers: meshedContainers,
			services: []*corev1.Service{
				webService("a", testServicePort("http", 80, 10)), webService("web", testServicePort("", 5000, 11)),
				webService("web-metrics", testServicePort("http", 9090, 12)),
			},
			wantPort: 11, wantReason: "port 5000 of Service web",
		},
		{
			name: "a Service that selects other pods", containers: meshedContainers,
			services: []*corev1.Service{
				{
					ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web"}, Spec: corev1.ServiceSpec{
						Selector: map[string]string{"app": "web", "tier": "x"},
						Ports:    []corev1.ServicePort{testServicePort("http", 80, 9)},
					},
				},
			},
			wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "a Service of another namespace", containers: meshedContainers,
			services: []*corev1.Service{
				{
					ObjectMeta: metav1.ObjectMeta{Namespace: "other", Name: "web"},
					Spec:       webService("", testServicePort("http", 80, 9)).Spec,
				},
			},
			wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "UDP ports are ignored", services: []*corev1.Service{
				webService("web", corev1.ServicePort{Name: "http", Port: 80, Protocol: corev1.ProtocolUDP}),
			}, containers: meshedContainers, wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "a port named http or web", containers: meshedContainers, wantPort: 4, wantReason: "port web of container app",
		},
		{
			name: "then a container port whose name starts with http-", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", intstr.FromInt32(3), "x", 1, "http-api", 2),
			}, wantPort: 2, wantReason: "port http-api of container app",
		},
		{
			name: "then the port of the readiness probe", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", intstr.FromInt32(3), "x", 1),
			}, wantPort: 3, wantReason: "readiness probe of container app",
		},
		{
			name: "then the first container port", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", noProbe, "x", 1, "y", 2),
			}, wantPort: 1, wantReason: "first port of container app",
		},
		{
			name:       "the port of an injected container is never chosen",
			containers: []corev1.Container{meshedContainers[0], testContainer("app", noProbe)},
		},
		{
			name: "a probe that a service mesh has rewritten is ignored",
			containers: []corev1.Container{{Name: "app", Ports: []corev1.ContainerPort{{ContainerPort: 8080}},
				ReadinessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{
					HTTPGet: &corev1.HTTPGetAction{Path: "/app-health/app/readyz", Port: intstr.FromInt32(15020)},
				}}}},
			wantPort: 8080, wantReason: "first port of container app",
		},
		{
			name: "no container matches the template", templateContainers: []string{"renamed"}, containers: meshedContainers[:1],
			wantPort: 4143, wantReason: "port http of container linkerd-proxy",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			if test.templateContainers == nil {
				test.templateContainers = []string{"app"}
			}
			cluster := newClusterCache("ns")
			o := testDeployment("web", 1, 1, map[string]string{"SlimFaas/Port": test.portAnnotation})
			o.podLabels = map[string]string{"app": "web", "pod": "x"}
			o.containerNames = test.templateContainers
			cluster.putObject(o)
			for _, s := range test.services {
				cluster.putService(s)
			}
			cluster.putPod(podtest.New(func(p *corev1.Pod) { p.Spec.Containers = test.containers }))
			w, _ := cluster.buildWorkload(o.workloadRef)
			r := w.Replicas[0]
			if got := slices.Concat(r.Ports, []uint32{0})[0]; got != test.wantPort || r.PortReason != test.wantReason {
				t.Errorf("%d because of %q, want %d because of %q", got, r.PortReason, test.wantPort, test.wantReason)
			}
		})
	}
}

func TestForbiddenServicesCauseWarning(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		forbiddenNamespace, portAnnotation string
		wantWarnings                       int
	}{{"ns", "", 1}, {"", "", 1}, {"other", "", 0}, {"ns", "8080", 0}} {
		cluster := newClusterCache("ns")
		cluster.servicesForbidden[test.forbiddenNamespace] = true
		cluster.putObject(testDeployment("web", 1, 1, map[string]string{"SlimFaas/Port": test.portAnnotation}))
		cluster.putPod(podtest.New())
		w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
		if len(w.DriverWarnings) != test.wantWarnings {
			t.Errorf("%+v: DriverWarnings = %q, want %d", test, w.DriverWarnings, test.wantWarnings)
			continue
		}
		if want := "no permission to read Services"; test.wantWarnings > 0 && !strings.Contains(w.DriverWarnings[0], want) {
			t.Errorf("%+v: warning = %q, want it to contain %q", test, w.DriverWarnings[0], want)
		}
		if got := w.Replicas[0].Ports[0]; got != 8080 {
			t.Errorf("%+v: first port = %d, want 8080", test, got)
		}
	}
}

func TestPortFollowsServiceChanges(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	o := testDeployment("web", 1, 1, nil)
	o.podLabels = map[string]string{"app": "web"}
	o.containerNames = []string{"web"}
	cluster.putObject(o)
	cluster.putObject(testDeployment("other", 1, 1, nil))
	cluster.putPod(podtest.New())
	selectedPort := func() uint32 {
		w, _ := cluster.buildWorkload(o.workloadRef)
		return w.Replicas[0].Ports[0]
	}
	if changed := cluster.workloadsSelectedBy(
		cluster.putService(webService("a", testServicePort("", 80, 1)))); !slices.Equal(
		changed, []workloadRef{o.workloadRef}) || selectedPort() != 1 {
		t.Errorf("created: %v, %d is called", changed, selectedPort())
	}
	serviceForOtherPods := webService("a", testServicePort("", 80, 1))
	serviceForOtherPods.Spec.Selector = map[string]string{"app": "other"}
	if changed := cluster.workloadsSelectedBy(cluster.putService(serviceForOtherPods)); !slices.Contains(changed,
		o.workloadRef) ||
		selectedPort() != 8080 {
		t.Errorf("selector changed: %v, %d is called", changed, selectedPort())
	}
	cluster.putService(webService("a", testServicePort("", 80, 2)))
	if changed := cluster.workloadsSelectedBy(cluster.removeService("ns", "a")); !slices.Contains(changed,
		o.workloadRef) ||
		selectedPort() != 8080 || len(cluster.servicesByLabel) != 0 {
		t.Errorf("removed: %v, %d is called, %v is left", changed, selectedPort(), cluster.servicesByLabel)
	}
}
