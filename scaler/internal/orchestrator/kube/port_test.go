package kube

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// testContainer returns a container with an optional readiness probe on the port probe. ports alternates
// names and numbers.
func testContainer(name string, probe intstr.IntOrString, ports ...any) corev1.Container {
	c := corev1.Container{Name: name}
	for i := 0; i < len(ports); i += 2 {
		c.Ports = append(c.Ports, corev1.ContainerPort{Name: ports[i].(string), ContainerPort: int32(ports[i+1].(int))})
	}
	if probe != (intstr.IntOrString{}) {
		c.ReadinessProbe = &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/up", Port: probe}},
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
		p.TargetPort = intstr.FromInt(to)
	case string:
		p.TargetPort = intstr.FromString(to)
	}
	return p
}

// The cases follow the order of the rules. Each also offers what the next rule would choose.
func TestPortSelection(t *testing.T) {
	t.Parallel()
	noProbe := intstr.IntOrString{}
	meshedContainers := []corev1.Container{
		testContainer("linkerd-proxy", intstr.FromInt32(4191), "http", 4143, "http-admin", 4191),
		testContainer("app", intstr.FromInt32(3), "x", 1, "http-api", 2, "web", 4),
	}
	for _, test := range []struct {
		name       string
		annotation string
		services   []*corev1.Service
		containers []corev1.Container
		template   []string // container names in the template; defaults to app
		port       uint32
		reason     string
	}{
		{
			name: "SlimFaas/Port", annotation: " 9 ",
			services: []*corev1.Service{webService("web", testServicePort("", 80, 8))}, containers: meshedContainers,
			port: 9, reason: "SlimFaas/Port",
		},
		{
			name:     "a Service, also to a port that no container names",
			services: []*corev1.Service{webService("web", testServicePort("", 80, 8))}, containers: meshedContainers,
			port: 8, reason: "port 80 of Service web",
		},
		{
			name:     "a Service by the name of a port",
			services: []*corev1.Service{webService("web", testServicePort("", 80, "x"))}, containers: meshedContainers,
			port: 1, reason: "port 80 of Service web",
		},
		{
			name: "a Service without a target", services: []*corev1.Service{webService("web", testServicePort("", 8, nil))},
			containers: meshedContainers, port: 8, reason: "port 8 of Service web",
		},
		{
			name: "a Service to a name that is not there", services: []*corev1.Service{
				webService("web", testServicePort("", 80, "y")),
			}, containers: meshedContainers, port: 4, reason: "port web of container app",
		},
		{
			name: "of several the one named http", containers: meshedContainers,
			services: []*corev1.Service{
				webService("web", testServicePort("grpc", 80, 10), testServicePort("https", 443, 11),
					testServicePort("http2", 90, 12), testServicePort("http", 91, 13)),
			},
			port: 13, reason: "port http of Service web",
		},
		{
			name: "else named http…", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("grpc", 80, 10), testServicePort("https", 443, 11),
					testServicePort("http2", 90, 12)),
			}, port: 12, reason: "port http2 of Service web",
		},
		{
			name: "else on 80", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("a", 70, 10), testServicePort("b", 443, 11), testServicePort("c", 80, 12)),
			}, port: 12, reason: "port c of Service web",
		},
		{
			name: "else on 443", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("a", 70, 10), testServicePort("b", 443, 11)),
			}, port: 11, reason: "port b of Service web",
		},
		{
			name: "else the first that is not for metrics", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("metrics", 80, 9), testServicePort("a", 70, 10), testServicePort("b", 60, 11)),
			}, port: 10, reason: "port a of Service web",
		},
		{
			name: "metrics never", containers: meshedContainers, services: []*corev1.Service{
				webService("web", testServicePort("prometheus", 80, 9), testServicePort("admin", 81, 9)),
			}, port: 4, reason: "port web of container app",
		},
		{
			name: "the Service of the same name", containers: meshedContainers,
			services: []*corev1.Service{
				webService("a", testServicePort("http", 80, 10)), webService("web", testServicePort("", 5000, 11)),
				webService("web-metrics", testServicePort("http", 9090, 12)),
			},
			port: 11, reason: "port 5000 of Service web",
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
			port: 4, reason: "port web of container app",
		},
		{
			name: "a Service of another namespace", containers: meshedContainers,
			services: []*corev1.Service{
				{
					ObjectMeta: metav1.ObjectMeta{Namespace: "other", Name: "web"},
					Spec:       webService("", testServicePort("http", 80, 9)).Spec,
				},
			},
			port: 4, reason: "port web of container app",
		},
		{
			name: "UDP ports are ignored", services: []*corev1.Service{
				webService("web", corev1.ServicePort{Name: "http", Port: 80, Protocol: corev1.ProtocolUDP}),
			}, containers: meshedContainers, port: 4, reason: "port web of container app",
		},
		{name: "a port named http or web", containers: meshedContainers, port: 4, reason: "port web of container app"},
		{
			name: "else http-…", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", intstr.FromInt32(3), "x", 1, "http-api", 2),
			}, port: 2, reason: "port http-api of container app",
		},
		{
			name: "else the readiness probe's", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", intstr.FromInt32(3), "x", 1),
			}, port: 3, reason: "readiness probe of container app",
		},
		{
			name: "else the first", containers: []corev1.Container{
				meshedContainers[0], testContainer("app", noProbe, "x", 1, "y", 2),
			}, port: 1, reason: "first port of container app",
		},
		{
			name:       "else none: that of a sidecar is not the app's",
			containers: []corev1.Container{meshedContainers[0], testContainer("app", noProbe)},
		},
		{
			name: "a probe that a mesh has rewritten is not the app's",
			containers: []corev1.Container{{Name: "app", Ports: []corev1.ContainerPort{{ContainerPort: 8080}},
				ReadinessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{
					HTTPGet: &corev1.HTTPGetAction{Path: "/app-health/app/readyz", Port: intstr.FromInt32(15020)},
				}}}},
			port: 8080, reason: "first port of container app",
		},
		{
			name: "no container matches the template", template: []string{"renamed"}, containers: meshedContainers[:1],
			port: 4143, reason: "port http of container linkerd-proxy",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			if test.template == nil {
				test.template = []string{"app"}
			}
			v := newClusterCache("ns")
			o := testDeployment("web", 1, 1, map[string]string{"SlimFaas/Port": test.annotation})
			o.podLabels, o.containerNames = map[string]string{"app": "web", "pod": "x"}, test.template
			v.putObject(o)
			for _, s := range test.services {
				v.putService(s)
			}
			v.putPod(testPod(func(p *corev1.Pod) { p.Spec.Containers = test.containers }))
			w, _ := v.buildWorkload(o.workloadRef)
			r := w.Replicas[0]
			if got := slices.Concat(r.Ports, []uint32{0})[0]; got != test.port || r.PortReason != test.reason {
				t.Errorf("%d because of %q, want %d because of %q", got, r.PortReason, test.port, test.reason)
			}
		})
	}
}

func TestForbiddenServicesAreNoted(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		forbiddenNamespace, port string
		notes                    int
	}{{"ns", "", 1}, {"", "", 1}, {"other", "", 0}, {"ns", "8080", 0}} {
		v := newClusterCache("ns")
		v.servicesForbidden[test.forbiddenNamespace] = true
		v.putObject(testDeployment("web", 1, 1, map[string]string{"SlimFaas/Port": test.port}))
		v.putPod(testPod())
		w, _ := v.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
		if len(w.Notes) != test.notes || test.notes > 0 && !strings.Contains(w.Notes[0], "may not read Services") ||
			w.Replicas[0].Ports[0] != 8080 {
			t.Errorf("%+v: %+v", test, w)
		}
	}
}

func TestPortFollowsServiceChanges(t *testing.T) {
	t.Parallel()
	v := newClusterCache("ns")
	o := testDeployment("web", 1, 1, nil)
	o.podLabels, o.containerNames = map[string]string{"app": "web"}, []string{"web"}
	v.putObject(o)
	v.putObject(testDeployment("other", 1, 1, nil))
	v.putPod(testPod())
	calledPort := func() uint32 {
		w, _ := v.buildWorkload(o.workloadRef)
		return w.Replicas[0].Ports[0]
	}
	if changed := v.workloadsSelectedBy(v.putService(webService("a", testServicePort("", 80, 1)))); !slices.Equal(
		changed, []workloadRef{o.workloadRef}) || calledPort() != 1 {
		t.Errorf("created: %v, %d is called", changed, calledPort())
	}
	elsewhere := webService("a", testServicePort("", 80, 1))
	elsewhere.Spec.Selector = map[string]string{"app": "other"}
	if changed := v.workloadsSelectedBy(v.putService(elsewhere)); !slices.Contains(changed, o.workloadRef) ||
		calledPort() != 8080 {
		t.Errorf("selector changed: %v, %d is called", changed, calledPort())
	}
	v.putService(webService("a", testServicePort("", 80, 2)))
	if changed := v.workloadsSelectedBy(v.removeService("ns", "a")); !slices.Contains(changed, o.workloadRef) ||
		calledPort() != 8080 || len(v.servicesByLabel) != 0 {
		t.Errorf("removed: %v, %d is called, %v is left", changed, calledPort(), v.servicesByLabel)
	}
}
