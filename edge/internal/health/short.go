package health

import (
	"cmp"
	"fmt"
)

// Short is what Find has found, as people read it: the troubles of one kind are one entry. The list is never nil.
func Short(found []Trouble) []Trouble {
	short, same := []Trouble{}, map[Kind][]Trouble{}
	for _, t := range found {
		if same[t.Kind] == nil {
			short = append(short, t)
		}
		same[t.Kind] = append(same[t.Kind], t)
	}
	for i, t := range short {
		if all := same[t.Kind]; len(all) > 1 {
			short[i] = together(all)
		}
	}
	return short
}

// ofMany is the text of several troubles of one kind, with their number.
var ofMany = map[Kind]string{
	Crashing:  "%d functions crash.",
	Broken:    "%d functions have mistakes in their annotations.",
	Failing:   "%d functions fail more than a fifth of their calls.",
	SlowStart: "%d functions take long to start.",
	Stuck:     "Calls of %d functions wait and do not move.",
	Schedule:  "Schedules of %d jobs do not succeed.",
}

// together is one entry for several troubles of a kind. The worst of them gives the reason and the advice.
func together(all []Trouble) Trouble {
	var names []string
	var calls uint64
	for _, t := range all {
		names, calls = append(names, cmp.Or(t.Function, t.Job)), calls+t.calls
	}
	first := all[0]
	t := Trouble{Kind: first.Kind, Tone: first.Tone, Do: first.Do}
	t.Why = fmt.Sprintf("They are %s. %s %s", listed(names), first.Text, first.Why)
	if t.Kind == DeadLetters {
		t.Text = fmt.Sprintf("%d calls of %d functions failed for good.", calls, len(all))
		t.Why = fmt.Sprintf("The queue keeps these calls of %s.", listed(names))
		t.Do = "`slimfaas dead-letters list` says why. `slimfaas dead-letters redrive NAME` sends them again."
	} else {
		t.Text = fmt.Sprintf(ofMany[t.Kind], len(all))
	}
	return t
}
