package kube

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func TestEdgeLeavesSliceOnlyIfSilentAndUnreachable(t *testing.T) {
	t.Parallel()
	f := newRoutingFixture(21000)
	f.addService("ns", "shop", corev1.ServiceSpec{})
	f.reconcile(true)
	f.addEdge("a", nil)
	f.addEdge("b", nil)
	for _, step := range []struct {
		name, reporting, failed string
		isCutOff                bool
		want                    string
	}{
		{"healthy", "a b", "", false, "a b"},
		{"only silent", "b", "", false, "a b"},
		{"only unreachable", "a b", "a", false, "a b"},
		{"no probe passes", "b", "a b", false, "a b"},
		{"the scaler is cut off", "b", "a", true, "a b"},
		{"dead", "b", "a", false, "b"},
		{"a scaler that has not probed yet", "b", "", false, "b"},
		{"a scaler that is cut off with the edge", "a", "b", true, "b"},
		{"the last edge", "", "b", false, "b"},
		{"recovered", "a b", "", false, "a b"},
	} {
		f.now = f.now.Add(edgeSilenceTimeout + time.Second)
		for name := range strings.FieldsSeq(step.reporting) {
			f.report(name, 21000)
		}
		f.routing.probes = edgeHealth{failed: map[string]bool{}, isCutOff: step.isCutOff}
		for name := range strings.FieldsSeq(step.failed) {
			f.routing.probes.failed[name] = true
		}
		f.reconcile(false)
		if got := strings.Join(f.listedEdges("shop"), " "); got != step.want {
			t.Errorf("%s: the slice lists %q, want %q", step.name, got, step.want)
		}
	}
}
