package filewatch

import (
	"testing"
	"time"
)

func TestWhoWroteIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		learned bool
		e       evidence
		own     bool
	}{
		{"app.py", false, evidence{known: true}, false},
		{"app.py", false, evidence{known: true, wrote: true}, false}, // a person saves it while a call is answered
		{"app.py", true, evidence{known: true, wrote: true}, true},
		{"app.py", true, evidence{known: true}, false}, // learned, but now a person did it
		{"app.py", true, evidence{}, false},
		{"page.html", false, evidence{known: true, holds: true}, true},
		{"data.json", false, evidence{known: true, wrote: true}, true},
		{"data.json", false, evidence{known: true}, false},
		{"data.json", false, evidence{}, false},
		{"data.json", true, evidence{}, true},
	} {
		if got := own(c.name, c.e, c.learned); got != c.own {
			t.Errorf("%s, learned %t, %+v: %t", c.name, c.learned, c.e, got)
		}
	}
}

// TestWhatChangesWithEachStart is told some times, and then no more: without other evidence this is all there is.
func TestWhatChangesWithEachStart(t *testing.T) {
	t.Parallel()
	a, now := newAuthor(Options{Dir: t.TempDir(), Processes: nobody}), time.Now()
	a.tell([]string{"another.json", "data.json"}, now)
	for range sure {
		now = now.Add(time.Second)
		a.wrote("data.json", now)
		if a.learned["data.json"] {
			t.Fatal("learned too soon")
		}
		a.tell([]string{"another.json", "data.json"}, now)
	}
	a.wrote("data.json", now.Add(2*soon))
	if a.learned["data.json"] {
		t.Error("a person who saves a file now and then was taken for the function")
	}
	a.wrote("data.json", now.Add(time.Second))
	if !a.learned["data.json"] {
		t.Error("not learned")
	}
	for name, own := range map[string]bool{
		"app.log": true, "logs/app.log.1": true, "db.sqlite3-journal": true, "x.pyc": true, "catalog.json": false,
	} {
		if a.wrote(name, now) != own {
			t.Errorf("%s is the function's own: expected %t", name, own)
		}
	}
}
