package filewatch

import (
	"testing"
	"time"
)

func TestAttributeToApp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		writtenAtStart bool
		e              evidence
		byApp          bool
	}{
		{"app.py", false, evidence{known: true}, false},
		{"app.py", false, evidence{known: true, wrote: true}, false}, // the user saves it during a request
		{"app.py", true, evidence{known: true, wrote: true}, true},
		{"app.py", true, evidence{known: true}, false}, // written at start, but this time by the user
		{"app.py", true, evidence{}, false},
		{"page.html", false, evidence{known: true, openForWriting: true}, true},
		{"data.json", false, evidence{known: true, wrote: true}, true},
		{"data.json", false, evidence{known: true}, false},
		{"data.json", false, evidence{}, false},
		{"data.json", true, evidence{}, true},
	} {
		if got := attributeToApp(c.name, c.e, c.writtenAtStart); got != c.byApp {
			t.Errorf("%s, learned %t, %+v: %t", c.name, c.writtenAtStart, c.e, got)
		}
	}
}

// Without evidence from the system, repetition after each restart is the only sign that the application
// writes a file.
func TestClassifierLearnsFilesWrittenAtStart(t *testing.T) {
	t.Parallel()
	a, now := newClassifier(Options{Dir: t.TempDir(), Processes: noProcesses}), time.Now()
	a.recordReported([]string{"another.json", "data.json"}, now)
	for range restartsToLearn {
		now = now.Add(time.Second)
		a.isAppWrite("data.json", now)
		if a.writtenAtStart["data.json"] {
			t.Fatal("learned too soon")
		}
		a.recordReported([]string{"another.json", "data.json"}, now)
	}
	a.isAppWrite("data.json", now.Add(2*restartWindow))
	if a.writtenAtStart["data.json"] {
		t.Error("an occasional save by the user was attributed to the application")
	}
	a.isAppWrite("data.json", now.Add(time.Second))
	if !a.writtenAtStart["data.json"] {
		t.Error("not learned")
	}
	for name, byApp := range map[string]bool{
		"app.log": true, "logs/app.log.1": true, "db.sqlite3-journal": true, "x.pyc": true, "catalog.json": false,
	} {
		if a.isAppWrite(name, now) != byApp {
			t.Errorf("isAppWrite(%s): want %t", name, byApp)
		}
	}
}
