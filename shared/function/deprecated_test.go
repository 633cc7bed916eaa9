package function

import "testing"

func TestDeprecatedForwarders(t *testing.T) {
	t.Parallel()
	if got := Nearest("ReplicaMin", []string{"Port", "ReplicasMin"}); got != "ReplicasMin" {
		t.Errorf("Nearest = %q, want ReplicasMin", got)
	}
	for text, want := range map[string]int64{"64Mi": 64 << 20, "1.5G": 1.5e9, "0": 0, "1e3": 0} {
		if got, ok := ParseSize(text); got != want || ok != (want > 0) {
			t.Errorf("ParseSize(%q) = %d, %t; want %d", text, got, ok, want)
		}
	}
	spec := Specification{AsyncPaths: []string{"hooks"}}
	if !spec.TakesAsync("POST", "/hooks/a") || spec.TakesAsync("GET", "/hooks/a") || spec.TakesAsync("POST", "/other") {
		t.Error("TakesAsync must be true only for the POST below /hooks")
	}
}
