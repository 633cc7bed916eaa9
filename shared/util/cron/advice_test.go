package cron

import (
	"testing"
	"time"

	"github.com/robfig/cron/v3"
)

// Kubernetes parses schedules with ParseStandard.
func TestAdviceWarnsExactlyWhereKubernetesFiresOnOtherDays(t *testing.T) {
	t.Parallel()
	for _, dayOfMonth := range []string{"*", "?", "*/1", "*/2", "*,15", "1,*/1", "1-31", "15"} {
		for _, dayOfWeek := range []string{"*", "?", "*/1", "*/2", "*,1", "0-6", "1-5", "MON"} {
			expression := "0 9 " + dayOfMonth + " * " + dayOfWeek
			ours, err := Parse(expression, "")
			if err != nil {
				t.Fatal(err)
			}
			theirs, err := cron.ParseStandard("CRON_TZ=UTC " + expression)
			if err != nil {
				t.Fatal(err)
			}
			differs := false
			for day := range 60 {
				at := time.Date(2024, time.January, day, 0, 0, 0, 0, time.UTC)
				differs = differs || !ours.Next(at).Equal(theirs.Next(at))
			}
			if advice := Advice(expression); differs != (advice != "") {
				t.Errorf("%s: the days differ: %t, and the advice is %q", expression, differs, advice)
			}
		}
	}
	for _, expression := range []string{"@daily", "", "0 9 */1 * noday"} {
		if advice := Advice(expression); advice != "" {
			t.Errorf("Advice(%q) = %q, want none", expression, advice)
		}
	}
}
