package job

import "testing"

func TestAnnotationSetsTheNumberOfRetries(t *testing.T) {
	t.Parallel()
	const defaultLimit = 1
	for text, want := range map[string]int{"0": 0, " 3": 3, "none": defaultLimit, "-1": defaultLimit} {
		c, errs := Configuration{Image: "i"}.WithAnnotations(map[string]string{AnnotationBackoffLimit: text})
		if *c.BackoffLimit != want || (len(errs) > 0) != (want == defaultLimit) {
			t.Errorf("%q: got %d, %v", text, *c.BackoffLimit, errs)
		}
	}
}
