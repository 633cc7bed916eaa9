package function_test

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

// checkReview checks that a function with these annotations runs, and that Review reports one problem and one warning
// with the wanted texts. An empty text means that there is none.
func checkReview(t *testing.T, annotations map[string]string, wantProblem, wantWarning string) function.Specification {
	t.Helper()
	spec, fatal := function.Parse("f", annotations)
	if len(fatal) > 0 {
		t.Errorf("problems of Parse(%v) = %v, want none", annotations, fatal)
	}
	problems, warnings := function.Review("f", annotations)
	check := func(kind string, got []string, want string) {
		t.Helper()
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("%s of Review(%v) = %q, want %q", kind, annotations, got, want)
		}
	}
	check("problems", problems.Strings(), wantProblem)
	check("warnings", warnings, wantWarning)
	return spec
}

func TestHTTPTransport(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		transport                string
		wantH2C, wantTLS         bool
		wantProblem, wantWarning string
	}{
		{transport: `null`},
		{transport: `{"Protocol":"Auto","UseTls":false}`},
		{transport: `{"Protocol":"Http11"}`},
		{transport: `{"Protocol":"Http2OrLower"}`},
		{transport: `{"Protocol":"h2c"}`, wantH2C: true},
		{transport: `{"Protocol":3}`, wantH2C: true},
		{transport: `{"Protocol":"Http2"}`, wantProblem: "expected H2c"},
		{transport: `{"Protocol":"Http3"}`, wantProblem: "calls use HTTP/1.1"},
		{transport: `"H2c"`, wantProblem: "expected a JSON object"},
		{transport: `{"UseTls":true}`, wantTLS: true, wantProblem: "TCP port of SlimFaas/Listen"},
		{transport: `{"UseTls":"true"}`, wantTLS: true, wantProblem: "gets no calls"},
		{transport: `{"MaxConnectionsPerServer":4}`, wantWarning: "MaxConnectionsPerServer is ignored"},
		{transport: `{"Protokol":"H2c"}`, wantWarning: "did you mean Protocol?"},
	} {
		annotations := map[string]string{function.AnnotationConfiguration: `{"HttpTransport":` + tt.transport + `}`}
		spec := checkReview(t, annotations, tt.wantProblem, tt.wantWarning)
		if spec.RequiresTLS != tt.wantTLS {
			t.Errorf("%s: RequiresTLS = %t, want %t", tt.transport, spec.RequiresTLS, tt.wantTLS)
		}
		atEdge, err := function.Decode(function.Encode(spec.ForEdges()))
		if err != nil || atEdge.H2C != tt.wantH2C {
			t.Errorf("%s: H2C at an edge = %t, %v, want %t", tt.transport, atEdge.H2C, err, tt.wantH2C)
		}
	}
}
