package function

import (
	"strings"
	"testing"
)

func TestDirectAccessRefusal(t *testing.T) {
	t.Parallel()
	for annotation, want := range map[string]string{
		"SlimFaas/Function=false":                          "",
		"SlimFaas/ReplicasMin=1":                           "",
		"SlimFaas/DefaultVisibility=Public":                "",
		"SlimFaas/RequireKey=false":                        "",
		"SlimFaas/TcpAllowFrom=all":                        "",
		"prometheus.io/port=80":                            "",
		"slimfaas.io/template-hash=1":                      "",
		"SlimFaas/DefaultVisibility=Private":               "restricts",
		"SlimFaas/DefaultVisibility=Privat":                "restricts",
		"SlimFaas/RequireKey=true":                         "restricts",
		"SlimFaas/PathsStartWithVisibility=Private:/admin": "restricts",
		"SlimFaas/TcpAllowFrom=namespace":                  "restricts",
		"SlimFaas/Function=ture":                           "invalid",
		"slimfaas/function=true":                           "invalid",
		"SlimFaas/Functon=true":                            "misspelled",
		"SlimFas/Function=true":                            "misspelled",
		"slimfaas.io/require-key=true":                     "misspelled",
	} {
		key, value, _ := strings.Cut(annotation, "=")
		got := DirectAccessRefusal(map[string]string{key: value})
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", annotation, got, want)
		}
	}
}

func TestAllowNamespaceAppliesPerPortAndFailsClosed(t *testing.T) {
	t.Parallel()
	annotations := map[string]string{AnnotationListen: "1/tcp,2/tcp", AnnotationTCPAllowFrom: "1= Namespace"}
	spec, problems := Parse("db", annotations)
	if len(problems) > 0 || !spec.TCPOptionsFor(1).AllowNamespace || spec.TCPOptionsFor(2).AllowNamespace {
		t.Errorf("options %+v, problems %v", spec.TCPOptions, problems)
	}
	annotations["SlimFaas/RequireKy"] = "true"
	if spec, _ := Parse("db", annotations); spec.TCPOptionsFor(1).AllowNamespace {
		t.Error("a mistyped access annotation leaves the port open to the namespace")
	}
}
