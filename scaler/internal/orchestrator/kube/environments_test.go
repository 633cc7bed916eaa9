package kube

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

// describeEnvironment returns the state of the environment "ns".
func describeEnvironment(cluster *clusterCache) string {
	e := (&Driver{view: &clusterView{cluster: cluster}}).Environments()["ns"]
	if e == nil {
		return "none"
	}
	var addresses []string
	for _, address := range e.Pods.Addresses {
		addresses = append(addresses, address.IP)
	}
	return fmt.Sprint(addresses, " awaits ", slices.Sorted(maps.Keys(e.AwaitedPods)), " ending ", e.IsEnding)
}

func putOrdinaryPod(s *watchSession, name, ip string, changes ...func(*corev1.Pod)) {
	pod := podtest.New(func(p *corev1.Pod) {
		p.Name, p.Status.PodIP, p.OwnerReferences = name, ip, nil
		for _, change := range changes {
			change(p)
		}
	})
	s.updateClaims(objectName{pod.Namespace, name}, pod)
}

func TestEnvironmentListsItsPodsUntilTheyEnd(t *testing.T) {
	t.Parallel()
	s := &watchSession{sessionCache: newClusterCache("")}
	api := testDeployment("api", 1, 1, nil)
	cronJob := workloadRef{"ns", kindCronJob, "backup"}
	for _, step := range []struct {
		name   string
		change func()
		want   string
	}{
		{"a pod alone", func() { putOrdinaryPod(s, "old", "10.0.0.1") }, "none"},
		{"a function", func() { s.sessionCache.putObject(api) }, "[10.0.0.1] awaits [] ending false"},
		{"a pod is scheduled", func() { putOrdinaryPod(s, "seed", "") }, "[10.0.0.1] awaits [seed] ending false"},
		{"it runs", func() { putOrdinaryPod(s, "seed", "10.0.0.2") }, "[10.0.0.1 10.0.0.2] awaits [] ending false"},
		{"a pod on the host's network", func() {
			putOrdinaryPod(s, "agent", "10.9.9.9", func(p *corev1.Pod) { p.Spec.HostNetwork = true })
		}, "[10.0.0.1 10.0.0.2] awaits [] ending false"},
		{"only a CronJob is left", func() {
			s.sessionCache.setDeclarer(cronJob, true)
			s.sessionCache.removeObject(api.workloadRef)
		}, "[10.0.0.1 10.0.0.2] awaits [] ending false"},
		{"nothing is left", func() { s.sessionCache.setDeclarer(cronJob, false) }, "[10.0.0.1 10.0.0.2] awaits [] ending true"},
		{"a later pod", func() { putOrdinaryPod(s, "later", "10.0.0.3") }, "[10.0.0.1 10.0.0.2] awaits [] ending true"},
		{"the watch starts again", func() {
			previous := s.sessionCache
			s.sessionCache = newClusterCache("")
			putOrdinaryPod(s, "old", "10.0.0.1")
			putOrdinaryPod(s, "later", "10.0.0.3")
			s.sessionCache.inheritEnvironments(previous)
		}, "[10.0.0.1] awaits [] ending true"},
		{"the last pod ends", func() { s.updateClaims(objectName{"ns", "old"}, nil) }, "none"},
	} {
		step.change()
		if got := describeEnvironment(s.sessionCache); got != step.want {
			t.Errorf("%s: environment = %s, want %s", step.name, got, step.want)
		}
	}
}

func TestUnassignedAddressesAreThoseThatNoNewPodCanHave(t *testing.T) {
	t.Parallel()
	s := &watchSession{sessionCache: newClusterCache("")}
	s.sessionCache.putObject(testDeployment("api", 1, 1, nil))
	unassigned := func(p *corev1.Pod) { p.Namespace = "ingress" }
	exited := func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }
	onNode := func(p *corev1.Pod) { p.Status.HostIPs = []corev1.HostIP{{IP: "192.168.0.1"}} }
	for _, step := range []struct {
		name   string
		change func()
		want   string // the known addresses, and the released ones
	}{
		{"a pod of an environment", func() { putOrdinaryPod(s, "seed", "10.0.0.1", onNode) }, "[192.168.0.1] []"},
		{"another pod", func() { putOrdinaryPod(s, "proxy", "10.0.0.2", unassigned) }, "[10.0.0.2 192.168.0.1] []"},
		{"it is stopping", func() {
			putOrdinaryPod(s, "proxy", "10.0.0.2", unassigned, podtest.DeletedAt(time.Now()))
		}, "[192.168.0.1] []"},
		{"it is gone", func() { s.updateClaims(objectName{"ingress", "proxy"}, nil) }, "[192.168.0.1] [10.0.0.2]"},
		{"a run shows its address only after its exit", func() {
			putOrdinaryPod(s, "cron", "10.0.0.3", unassigned, exited)
		}, "[192.168.0.1] [10.0.0.2 10.0.0.3]"},
		{"the watch starts again", func() {
			previous := s.sessionCache
			s.sessionCache = newClusterCache("")
			s.sessionCache.inheritEnvironments(previous)
		}, "[] [10.0.0.1 10.0.0.2 10.0.0.3]"},
		{"an address is reused", func() { putOrdinaryPod(s, "next", "10.0.0.2", unassigned) }, "[10.0.0.2] [10.0.0.1 10.0.0.3]"},
	} {
		step.change()
		known, released := (&Driver{view: &clusterView{cluster: s.sessionCache}}).UnassignedAddresses()
		slices.Sort(known)
		slices.Sort(released)
		if got := fmt.Sprint(known, released); got != step.want {
			t.Errorf("%s: addresses = %s, want %s", step.name, got, step.want)
		}
	}
}

func TestUnassignedPodsFollowEveryChange(t *testing.T) {
	t.Parallel()
	s := &watchSession{sessionCache: newClusterCache("")}
	in := func(namespace string) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Namespace = namespace } }
	onNode := func(p *corev1.Pod) { p.Status.HostIPs = []corev1.HostIP{{IP: "192.168.0.1"}} }
	onHostNetwork := func(p *corev1.Pod) { p.Spec.HostNetwork = true }
	for _, step := range []struct {
		name   string
		change func()
		want   string
	}{
		{"a pod of SlimFaas", func() { putOrdinaryPod(s, "backup", "10.0.0.1", in("system")) }, "[]"},
		{"a pod on the host's network", func() { putOrdinaryPod(s, "lb", "192.168.0.1", in("lb"), onNode, onHostNetwork) }, "[]"},
		{"a pod without functions", func() { putOrdinaryPod(s, "seed", "10.0.0.2", onNode) }, "[10.0.0.2]"},
		{"it is stopping", func() { putOrdinaryPod(s, "seed", "10.0.0.2", podtest.DeletedAt(time.Now())) }, "[10.0.0.2]"},
		{"its namespace gets a function", func() { s.sessionCache.putObject(testDeployment("api", 1, 1, nil)) }, "[]"},
	} {
		step.change()
		if got := fmt.Sprint(s.sessionCache.unassignedPodsOutside("system")); got != step.want {
			t.Errorf("%s: addresses = %s, want %s", step.name, got, step.want)
		}
	}
}

func TestSingleWatchedNamespaceIsNoEnvironment(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	cluster.putObject(testDeployment("api", 1, 1, nil))
	if got := describeEnvironment(cluster); got != "none" {
		t.Errorf("environment = %s, want none", got)
	}
}
