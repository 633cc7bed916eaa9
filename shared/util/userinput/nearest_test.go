package userinput

import "testing"

func TestClosestMatch(t *testing.T) {
	t.Parallel()
	candidates := []string{"SlimFaas/ReplicasMin", "SlimFaas/ReplicasAtStart", "SlimFaas/DefaultTrust", "ab"}
	for _, tt := range []struct{ name, want string }{
		{"SlimFaas/ReplicaMin", "SlimFaas/ReplicasMin"},
		{"slimfaas/replicasmin", "SlimFaas/ReplicasMin"},
		{"SlimFaas/DefaultTrusted", "SlimFaas/DefaultTrust"},
		{"SlimFaas/ReplicasMin", "SlimFaas/ReplicasMin"},
		{"entirely different", ""},
		{"ax", ""},
		{"SlimFaas/ReplicasSin", "SlimFaas/ReplicasMin"},
		{"SlimFaas/Entirely", ""}, // a shared prefix does not make names similar
		{"", ""},
	} {
		if got := ClosestMatch(tt.name, candidates); got != tt.want {
			t.Errorf("ClosestMatch(%q) = %q, want %q", tt.name, got, tt.want)
		}
	}
}
