package wire

import "testing"

func TestSuggesterQualifiesOnlyAmbiguousNames(t *testing.T) {
	s := Suggester{AmbiguousNames: []string{"api"}}
	for _, c := range [][2]string{
		{s.Command("calls rm", "api", "--all"), "`slimfaas calls rm api.slimfaas --all`"},
		{s.Line("logs", "job/api"), "slimfaas logs job/api.slimfaas"},
		{s.Line("logs", "queue"), "slimfaas logs function/queue"},
		{s.Line("logs", "slimfaas-queue-0"), "slimfaas logs function/slimfaas-queue-0"},
		{s.Command("logs", "", "queue"), "`slimfaas logs queue`"},
		{s.Line("logs", "api-2"), "slimfaas logs api-2"},
		{s.Line("logs", "api.slimfaas"), "slimfaas logs api.slimfaas"},
		{s.Line("dead-letters ls", ""), "slimfaas dead-letters ls"},
		{Suggester{Program: "edge"}.Line("resume", "api"), "edge resume api"},
		{Suggester{Program: "edge"}.Command("logs", "queue"), "`edge logs function/queue`"},
		{
			Suggester{Program: "edge"}.Command("logs scaler", ""),
			"`docker logs CONTAINER` (on Kubernetes, `kubectl logs POD`)",
		},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
