package function

import "testing"

func TestDescribeChoosesTheTextByCode(t *testing.T) {
	for _, reason := range []string{ReasonIdle, ReasonAsleep, "an operator paused it", ""} {
		for code, want := range map[ReasonCode]string{
			CodeIdle:   "active within its idle timeout",
			CodeAsleep: "no recent calls",
			CodeBusy:   reason,
			"":         reason,
		} {
			if got := code.Describe(reason); got != want {
				t.Errorf("ReasonCode(%q).Describe(%q) = %q, want %q", code, reason, got, want)
			}
		}
	}
}
