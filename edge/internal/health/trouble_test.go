package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func ago(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }

// ended are calls some seconds ago, the oldest first: x has failed, and a dot has succeeded.
func ended(seconds time.Duration, calls string, others ...Calls) (c Calls) {
	for _, call := range calls {
		c.Last = append(c.Last, Call{At: ago(seconds), Failed: call == 'x', Status: 500})
	}
	for _, other := range others {
		c.Add(other)
	}
	return c
}

// finds checks that there is one trouble whose tone, text and reason have these words, or none for no words.
func finds(t *testing.T, name string, facts Facts, want string) {
	t.Helper()
	found := Short(Find(facts, now))
	if len(found) != min(len(want), 1) {
		t.Errorf("%s: %+v, want %q", name, found, want)
	}
	for _, one := range found {
		if !strings.Contains(fmt.Sprint(one.Tone, ": ", one.Text, " ", one.Why), want) || one.Do == "" {
			t.Errorf("%s: %+v, want %q", name, one, want)
		}
	}
}

func TestCallsThatFail(t *testing.T) {
	t.Parallel()
	good := strings.Repeat(".", 20)
	for name, c := range map[string]struct {
		calls Calls
		want  string
	}{
		"a fifth":               {ended(0, good[4:]+"xxxx"), ""},
		"more":                  {ended(0, good[5:]+"xxxxx"), "bad: f fails 5 of its last 20 calls."},
		"one":                   {ended(0, "x"), ""},
		"all of few":            {ended(59, "xx"), "2 of its last 2 calls. The last call that failed got the"},
		"no more calls":         {ended(61, "xx"), ""},
		"on two edges":          {ended(1, "xxx", ended(2, "xxx"), ended(3, good)), "6 of its last 20"},
		"well on another edge":  {ended(2, "xxxxxx", ended(1, good)), ""},
		"five good ones":        {ended(4, "xxxxxx....."), "6 of its last 11"},
		"five good ones, later": {ended(6, "xxxxxx....."), ""},
		"busy and lucky":        {ended(0, good, Calls{Ended: 1000, Failed: 201}), "5 of every 20"},
		"busy and unlucky":      {ended(0, "xxxxx", Calls{Ended: 1000, Failed: 50}), ""},
	} {
		finds(t, name, Facts{Functions: []Function{{Name: "f", Calls: c.calls}}}, c.want)
	}
}

func TestTroublesOfAFunction(t *testing.T) {
	t.Parallel()
	long := ago(900)
	for name, c := range map[string]struct {
		f    Function
		want string
	}{
		"asleep":         {Function{}, ""},
		"started anew":   {Function{Calls: ended(6, "xxx"), ReadySince: ago(1), StartSeen: true}, ""},
		"a new edge":     {Function{Calls: ended(6, "xxx"), ReadySince: ago(1)}, "fails 3 of"},
		"a first start":  {Function{StartingSince: ago(10)}, ""},
		"a caller hangs": {Function{StartingSince: ago(11), ParkedSince: ago(11)}, "bad: f takes long to start."},
		"always slow":    {Function{StartingSince: ago(119), UsualStart: time.Minute, DueSince: ago(119)}, ""},
		"slower":         {Function{StartingSince: ago(6), UsualStart: time.Second}, "usually takes 1 s."},
		"no room":        {Function{StartingSince: long, Obstacle: "no room"}, "What is known: no room."},
		"crashes":        {Function{StartingSince: long, Crash: "status 1"}, "bad: f crashes."},
		"one of several": {Function{ReadySince: long, Crash: "status 1"}, "warn: A replica of f crashes."},
		"misspelt":       {Function{Problems: strings.Repeat("€", 999), DueSince: long}, "€ …"},
		"stands":         {Function{ReadySince: long, DueSince: ago(11), Running: 1}, "hold all places"},
		"undelivered":    {Function{ReadySince: long, DueSince: ago(11)}, "No edge delivers"},
		"not woken":      {Function{ParkedSince: ago(11)}, "Nobody starts a replica."},
		"just woken":     {Function{ReadySince: ago(1), DueSince: long, ParkedSince: long}, ""},
		"moves":          {Function{DueSince: long, Calls: Calls{Attempted: ago(9)}}, ""},
		"long calls":     {Function{DueSince: ago(100), Calls: Calls{AttemptTakes: time.Minute}}, ""},
		"calls back":     {Function{DueSince: ago(100), Awaiting: 1}, ""},
		"never does":     {Function{ReadySince: long, DueSince: long, Awaiting: 1}, "for their callbacks"},
		"dead":           {Function{Dead: 1}, "1 call of f failed for good. The queue keeps the call."},
	} {
		c.f.Name = "f"
		finds(t, name, Facts{Functions: []Function{c.f}}, c.want)
	}
}

func TestTroublesOfTheSystem(t *testing.T) {
	t.Parallel()
	nodes := func(silent time.Duration) Facts {
		return Facts{Nodes: []Node{{"a", true, 0, 0}, {"b", true, time.Second, 0}, {"c", true, silent, 0}}}
	}
	late := func(s LateSchedule) Facts { return Facts{Schedules: []LateSchedule{s, s}} }
	finds(t, "all nodes", nodes(2*time.Second), "")
	finds(t, "two nodes", nodes(4*time.Second), "node c is away. 2 of 3 nodes answer, and the queue needs 2.")
	finds(t, "just due", late(LateSchedule{Overdue: time.Second}), "")
	finds(t, "a long run", late(LateSchedule{Overdue: time.Hour, Running: true}), "")
	finds(t, "no run", late(LateSchedule{Overdue: time.Hour}), "no run goes on")
	finds(t, "runs again", late(LateSchedule{Job: "j", Running: true, Failure: "1"}), "warn: A schedule of the job j")
}

func TestManyTroublesAreAShortListWithTheWorstFirst(t *testing.T) {
	t.Parallel()
	facts := Facts{NoLeader: true}
	for i := range 2000 {
		facts.Functions = append(facts.Functions, Function{Name: fmt.Sprint("f", i), Dead: 2, Crash: "status 1"})
	}
	found, texts := Find(facts, now), ""
	for _, one := range Short(found) {
		texts += one.Text + " "
		if len(one.Why) > 200 {
			t.Errorf("a long reason: %s", one.Why)
		}
	}
	if texts != "The queue has no leader. 2000 functions crash. 4000 calls of 2000 functions failed for good. " {
		t.Error(texts)
	}
	if worst := Worst(found); len(worst) != 2000 || worst["f7"].Text != "f7 crashes." {
		t.Errorf("%d functions have troubles, and f7 has %+v", len(worst), worst["f7"])
	}
}
