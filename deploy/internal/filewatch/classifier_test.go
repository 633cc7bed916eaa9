package filewatch

import (
	"testing"
	"time"
)

// The watcher must tell the application's own writes from the user's edits, because only edits should restart
// it. writerEvidence is what the operating system reveals about the writer; the zero value means nothing is
// known.
func TestEvidencePointsToApp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fileName            string
		writtenAtEveryStart bool
		evidence            writerEvidence
		wantByApp           bool
	}{
		{"app.py", false, writerEvidence{canDetectWrites: true}, false},
		// the user saves it during a request
		{"app.py", false, writerEvidence{canDetectWrites: true, appWroteJustBefore: true}, false},
		{"app.py", true, writerEvidence{canDetectWrites: true, appWroteJustBefore: true}, true},
		{"app.py", true, writerEvidence{canDetectWrites: true}, false}, // written at start, but this time by the user
		{"app.py", true, writerEvidence{}, false},
		{"page.html", false, writerEvidence{canDetectWrites: true, openForWriting: true}, true},
		{"data.json", false, writerEvidence{canDetectWrites: true, appWroteJustBefore: true}, true},
		{"data.json", false, writerEvidence{canDetectWrites: true}, false},
		{"data.json", false, writerEvidence{}, false},
		{"data.json", true, writerEvidence{}, true},
	} {
		if got := evidencePointsToApp(c.fileName, c.evidence, c.writtenAtEveryStart); got != c.wantByApp {
			t.Errorf("%s, learned %t, %+v: %t", c.fileName, c.writtenAtEveryStart, c.evidence, got)
		}
	}
}

// Without evidence from the system, repetition after each restart is the only sign that the application
// writes a file.
func TestClassifierLearnsFilesWrittenAtStart(t *testing.T) {
	t.Parallel()
	classifier, now := newClassifier(Options{Dir: t.TempDir(), ListPIDs: noProcesses}), time.Now()
	classifier.recordRestartTrigger([]string{"another.json", "data.json"}, now)
	// data.json changes again a second after each restart. The classifier may draw its conclusion only after
	// startupWriteThreshold such restarts in a row.
	for range startupWriteThreshold {
		now = now.Add(time.Second)
		classifier.classifyAndRecordChange("data.json", now)
		if classifier.writtenAtEveryStart["data.json"] {
			t.Fatal("learned too soon")
		}
		classifier.recordRestartTrigger([]string{"another.json", "data.json"}, now)
	}
	// A change later than restartWindow after a restart is not attributed to that restart.
	classifier.classifyAndRecordChange("data.json", now.Add(2*restartWindow))
	if classifier.writtenAtEveryStart["data.json"] {
		t.Error("an occasional save by the user was attributed to the application")
	}
	classifier.classifyAndRecordChange("data.json", now.Add(time.Second))
	if !classifier.writtenAtEveryStart["data.json"] {
		t.Error("not learned")
	}
	// Logs, database journals and bytecode are recognized by their names alone.
	for name, byApp := range map[string]bool{
		"app.log": true, "logs/app.log.1": true, "db.sqlite3-journal": true, "x.pyc": true, "catalog.json": false,
	} {
		if classifier.classifyAndRecordChange(name, now) != byApp {
			t.Errorf("classifyAndRecordChange(%s): want %t", name, byApp)
		}
	}
}
