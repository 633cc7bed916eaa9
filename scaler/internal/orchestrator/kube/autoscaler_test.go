package kube

import (
	"strings"
	"testing"
)

func TestAutoscalerAnnotation(t *testing.T) {
	t.Parallel()
	plain, keda := testAutoscaler(false), testAutoscaler(true)
	for name, c := range map[string]struct {
		setting      string
		hpa          *hpaInfo
		wantExternal bool
		wantWarning  string
	}{
		"external beside KEDA":          {setting: "external", hpa: keda, wantExternal: true},
		"external while KEDA is paused": {setting: "external", wantExternal: true},
		"external beside a plain HPA":   {setting: "External", hpa: plain, wantExternal: true},
		"slimfaas beside KEDA":          {setting: "slimfaas", hpa: keda, wantWarning: kedaConflictWarning},
		"slimfaas beside a plain HPA":   {setting: "slimfaas", hpa: plain},
		"unset":                         {},
		"unknown": {
			setting:     "keda",
			wantWarning: `SlimFaas/Autoscaler is ignored: it must be "external" or "slimfaas", but is "keda"`,
		},
	} {
		cluster := newClusterCache("ns")
		cluster.putObject(testDeployment("web", 1, 1, map[string]string{annotationAutoscaler: c.setting}))
		if c.hpa != nil {
			cluster.putAutoscaler("ns", c.hpa)
		}
		w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
		if w.ExternallyManaged != c.wantExternal {
			t.Errorf("%s: ExternallyManaged = %t, want %t", name, w.ExternallyManaged, c.wantExternal)
		}
		if got := strings.Join(w.DriverWarnings, "\n"); got != c.wantWarning {
			t.Errorf("%s: warnings = %q, want %q", name, got, c.wantWarning)
		}
	}
}
