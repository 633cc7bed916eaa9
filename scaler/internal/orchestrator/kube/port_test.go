package kube

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// container with ports written as name, number, name, number …
func container(name string, probe intstr.IntOrString, ports ...any) corev1.Container {
	c := corev1.Container{Name: name}
	for i := 0; i < len(ports); i += 2 {
		c.Ports = append(c.Ports, corev1.ContainerPort{Name: ports[i].(string), ContainerPort: int32(ports[i+1].(int))})
	}
	if probe != (intstr.IntOrString{}) {
		c.ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/up", Port: probe}}}
	}
	return c
}

// selecting is a Service for the pods of app=web.
func selecting(name string, ports ...corev1.ServicePort) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name},
		Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": "web"}, Ports: ports},
	}
}

func port(name string, number int32, to any) corev1.ServicePort {
	p := corev1.ServicePort{Name: name, Port: number}
	switch to := to.(type) {
	case int:
		p.TargetPort = intstr.FromInt(to)
	case string:
		p.TargetPort = intstr.FromString(to)
	}
	return p
}

// TestWhichPortIsCalled has the rules in their order: each case has what the next rule would choose, too.
func TestWhichPortIsCalled(t *testing.T) {
	t.Parallel()
	none := intstr.IntOrString{}
	everything := []corev1.Container{
		container("linkerd-proxy", intstr.FromInt32(4191), "http", 4143, "http-admin", 4191),
		container("app", intstr.FromInt32(3), "x", 1, "http-api", 2, "web", 4),
	}
	for _, test := range []struct {
		name       string
		annotation string
		services   []*corev1.Service
		containers []corev1.Container
		template   []string // nil: app
		port       uint32
		reason     string
	}{
		{
			name: "SlimFaas/Port", annotation: " 9 ", services: []*corev1.Service{selecting("web", port("", 80, 8))}, containers: everything,
			port: 9, reason: "SlimFaas/Port",
		},
		{
			name: "a Service, also to a port that no container names", services: []*corev1.Service{selecting("web", port("", 80, 8))}, containers: everything,
			port: 8, reason: "port 80 of Service web",
		},
		{
			name: "a Service by the name of a port", services: []*corev1.Service{selecting("web", port("", 80, "x"))}, containers: everything,
			port: 1, reason: "port 80 of Service web",
		},
		{name: "a Service without a target", services: []*corev1.Service{selecting("web", port("", 8, nil))}, containers: everything, port: 8, reason: "port 8 of Service web"},
		{name: "a Service to a name that is not there", services: []*corev1.Service{selecting("web", port("", 80, "y"))}, containers: everything, port: 4, reason: "port web of container app"},
		{
			name: "of several the one named http", containers: everything,
			services: []*corev1.Service{selecting("web", port("grpc", 80, 10), port("https", 443, 11), port("http2", 90, 12), port("http", 91, 13))},
			port:     13, reason: "port http of Service web",
		},
		{name: "else named http…", containers: everything, services: []*corev1.Service{selecting("web", port("grpc", 80, 10), port("https", 443, 11), port("http2", 90, 12))}, port: 12, reason: "port http2 of Service web"},
		{name: "else on 80", containers: everything, services: []*corev1.Service{selecting("web", port("a", 70, 10), port("b", 443, 11), port("c", 80, 12))}, port: 12, reason: "port c of Service web"},
		{name: "else on 443", containers: everything, services: []*corev1.Service{selecting("web", port("a", 70, 10), port("b", 443, 11))}, port: 11, reason: "port b of Service web"},
		{name: "else the first that is not for metrics", containers: everything, services: []*corev1.Service{selecting("web", port("metrics", 80, 9), port("a", 70, 10), port("b", 60, 11))}, port: 10, reason: "port a of Service web"},
		{name: "metrics never", containers: everything, services: []*corev1.Service{selecting("web", port("prometheus", 80, 9), port("admin", 81, 9))}, port: 4, reason: "port web of container app"},
		{
			name: "the Service of the same name", containers: everything,
			services: []*corev1.Service{selecting("a", port("http", 80, 10)), selecting("web", port("", 5000, 11)), selecting("web-metrics", port("http", 9090, 12))},
			port:     11, reason: "port 5000 of Service web",
		},
		{
			name: "a Service for others", containers: everything,
			services: []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web"}, Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web", "tier": "x"}, Ports: []corev1.ServicePort{port("http", 80, 9)}}}},
			port:     4, reason: "port web of container app",
		},
		{
			name: "a Service of another namespace", containers: everything,
			services: []*corev1.Service{{ObjectMeta: metav1.ObjectMeta{Namespace: "other", Name: "web"}, Spec: selecting("", port("http", 80, 9)).Spec}},
			port:     4, reason: "port web of container app",
		},
		{name: "UDP is none", services: []*corev1.Service{selecting("web", corev1.ServicePort{Name: "http", Port: 80, Protocol: corev1.ProtocolUDP})}, containers: everything, port: 4, reason: "port web of container app"},
		{name: "a port named http or web", containers: everything, port: 4, reason: "port web of container app"},
		{name: "else http-…", containers: []corev1.Container{everything[0], container("app", intstr.FromInt32(3), "x", 1, "http-api", 2)}, port: 2, reason: "port http-api of container app"},
		{name: "else the readiness probe's", containers: []corev1.Container{everything[0], container("app", intstr.FromInt32(3), "x", 1)}, port: 3, reason: "readiness probe of container app"},
		{name: "else the first", containers: []corev1.Container{everything[0], container("app", none, "x", 1, "y", 2)}, port: 1, reason: "first port of container app"},
		{name: "else none: that of a sidecar is not the app's", containers: []corev1.Container{everything[0], container("app", none)}},
		{
			name: "a probe that a mesh has rewritten is not the app's",
			containers: []corev1.Container{{Name: "app", Ports: []corev1.ContainerPort{{ContainerPort: 8080}}, ReadinessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{Path: "/app-health/app/readyz", Port: intstr.FromInt32(15020)},
			}}}},
			port: 8080, reason: "first port of container app",
		},
		{name: "a pod of whose containers none is known", template: []string{"renamed"}, containers: everything[:1], port: 4143, reason: "port http of container linkerd-proxy"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			if test.template == nil {
				test.template = []string{"app"}
			}
			v := newView("ns")
			o := deploymentOf("web", 1, 1, map[string]string{"SlimFaas/Port": test.annotation})
			o.podLabels, o.containers = map[string]string{"app": "web", "pod": "x"}, test.template
			v.putObject(o)
			for _, s := range test.services {
				v.putService(s)
			}
			v.putPod(at(func(p *corev1.Pod) { p.Spec.Containers = test.containers }))
			w, _ := v.buildWorkload(o.ref)
			r := w.Replicas[0]
			if got := slices.Concat(r.Ports, []uint32{0})[0]; got != test.port || r.PortReason != test.reason {
				t.Errorf("%d because of %q, want %d because of %q", got, r.PortReason, test.port, test.reason)
			}
		})
	}
}

func TestServicesThatMayNotBeReadAreMissedAloud(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		unserviced, port string
		notes            int
	}{{"ns", "", 1}, {"", "", 1}, {"other", "", 0}, {"ns", "8080", 0}} {
		v := newView("ns")
		v.servicesForbidden[test.unserviced] = true
		v.putObject(deploymentOf("web", 1, 1, map[string]string{"SlimFaas/Port": test.port}))
		v.putPod(at())
		w, _ := v.buildWorkload(ref{"ns", deployment, "web"})
		if len(w.Notes) != test.notes || test.notes > 0 && !strings.Contains(w.Notes[0], "may not read Services") || w.Replicas[0].Ports[0] != 8080 {
			t.Errorf("%+v: %+v", test, w)
		}
	}
}

func TestThePortFollowsItsServices(t *testing.T) {
	t.Parallel()
	v := newView("ns")
	o := deploymentOf("web", 1, 1, nil)
	o.podLabels, o.containers = map[string]string{"app": "web"}, []string{"web"}
	v.putObject(o)
	v.putObject(deploymentOf("other", 1, 1, nil))
	v.putPod(at())
	called := func() uint32 {
		w, _ := v.buildWorkload(o.ref)
		return w.Replicas[0].Ports[0]
	}
	if changed := v.workloadsSelectedBy(v.putService(selecting("a", port("", 80, 1)))); !slices.Equal(changed, []ref{o.ref}) || called() != 1 {
		t.Errorf("made: %v, %d is called", changed, called())
	}
	elsewhere := selecting("a", port("", 80, 1))
	elsewhere.Spec.Selector = map[string]string{"app": "other"}
	if changed := v.workloadsSelectedBy(v.putService(elsewhere)); !slices.Contains(changed, o.ref) || called() != 8080 {
		t.Errorf("turned to others: %v, %d is called", changed, called())
	}
	v.putService(selecting("a", port("", 80, 2)))
	if changed := v.workloadsSelectedBy(v.removeService("ns", "a")); !slices.Contains(changed, o.ref) || called() != 8080 || len(v.servicesByLabel) != 0 {
		t.Errorf("removed: %v, %d is called, %v is left", changed, called(), v.servicesByLabel)
	}
}
