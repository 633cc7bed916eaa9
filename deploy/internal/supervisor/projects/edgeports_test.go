package projects

import (
	"fmt"
	"maps"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestAutomaticPortsAreDistinctAndStable(t *testing.T) {
	t.Parallel()
	remembered := map[string]int{}
	isFree := func(int) bool { return true } // no other project is running
	seen := map[int]bool{}
	for i := range automaticPortCount {
		name := fmt.Sprint("app-", i)
		port := chooseAutomaticPort(name, remembered, isFree)
		if seen[port] || port < firstAutomaticPort || port >= firstAutomaticPort+automaticPortCount {
			t.Fatalf("%s got port %d", name, port)
		}
		remembered[name] = port
		seen[port] = true
	}
	for name, want := range remembered {
		if got := chooseAutomaticPort(name, remembered, isFree); got != want {
			t.Fatalf("%s moved from port %d to %d", name, want, got)
		}
	}
	if port := chooseAutomaticPort("one-more", remembered, isFree); port != 0 {
		t.Errorf("port %d was taken from another function", port)
	}
}

func TestFindPortsToKeep(t *testing.T) {
	t.Parallel()
	const port = 31001
	declare := func(name, annotation, value string) manifest.Function {
		annotations := map[string]string{annotation: value}
		spec, problems := function.Parse(name, annotations)
		if len(problems) > 0 {
			t.Fatalf("%s: got the problems %v, want none", name, problems)
		}
		return manifest.Function{Name: name, Annotations: annotations, Spec: spec}
	}
	api := manifest.Function{Name: "api"}
	for name, test := range map[string]struct {
		functions []manifest.Function
		isClosed  bool
		wantKept  bool
	}{
		"unchanged":               {functions: []manifest.Function{{Name: "added"}, api}, wantKept: true},
		"removed":                 {functions: []manifest.Function{{Name: "added"}}},
		"not open at the edge":    {functions: []manifest.Function{api}, isClosed: true},
		"declares another port":   {functions: []manifest.Function{declare("api", function.AnnotationListen, "8080")}},
		"listens there by itself": {functions: []manifest.Function{declare("api", function.AnnotationPort, "31001")}},
		"declared by a sibling":   {functions: []manifest.Function{api, declare("db", function.AnnotationListen, "31001")}},
	} {
		want := map[string]int{}
		if test.wantKept {
			want["api"] = port
		}
		got := findPortsToKeep(map[string]int{"api": port}, test.functions, func(int) bool { return !test.isClosed })
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
