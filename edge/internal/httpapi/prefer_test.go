package httpapi

import (
	"testing"
	"time"
)

func TestPreferences(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		lines []string
		want  Preferences
	}{
		{nil, Preferences{}},
		{[]string{"return=representation"}, Preferences{ReturnRepresentation: true}},
		{[]string{`Return = "Representation"; x=1`}, Preferences{ReturnRepresentation: true}},
		{[]string{"return=minimal, return=representation"}, Preferences{}},
		{[]string{"return=minimal"}, Preferences{}},
		{[]string{"respond-async, wait=10"}, Preferences{RespondAsync: true, Wait: 10 * time.Second, HasWait: true}},
		{[]string{"handling=lenient", "RESPOND-ASYNC"}, Preferences{RespondAsync: true}},
		{[]string{"wait=0"}, Preferences{HasWait: true}},
		{[]string{"wait=2, wait=7"}, Preferences{Wait: 2 * time.Second, HasWait: true}},
		{[]string{"wait=-1, wait=1.5, wait=soon, wait", "wait=99999999999"}, Preferences{}},
		{[]string{"wait=2000000000"}, Preferences{Wait: maxPreferredWait, HasWait: true}},
	} {
		if got := ParsePreferences(c.lines); got != c.want {
			t.Errorf("%q: %+v, want %+v", c.lines, got, c.want)
		}
	}
}
