package statedir

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// SessionsDir returns the directory in which each running `slimfaas up` has a file with a Session.
func SessionsDir(root string) string { return filepath.Join(root, "sessions") }

// The extension of a session's file tells whether the session is ready, which it is once it has printed its URLs.
const (
	StartingExt = ".starting"
	ReadyExt    = ".ready"
)

// Session describes one run of `slimfaas up`.
type Session struct {
	ProjectDir string `json:"folder"`        // the directory of the manifest or the application
	WorkingDir string `json:"workingDir"`    // where `up` was run; -f can make it differ from ProjectDir
	LogFile    string `json:"log,omitempty"` // where a detached session writes its output
	// Args are its flags, as for a background process.
	Args []string `json:"args,omitempty"`
	// Name is the manifest's name, and StateDir that of its stack. A record that an earlier release has left on disk
	// may lack both.
	Name     string `json:"name,omitempty"`
	StateDir string `json:"stateDir,omitempty"`
}

// ReadSessions returns the readable sessions, including those that were killed. A session must not call it, because
// closing its file would release its lock.
func ReadSessions(root string) (sessions []Session) {
	files, _ := os.ReadDir(SessionsDir(root)) // without the directory, nothing has run
	for _, file := range files {
		if ext := filepath.Ext(file.Name()); ext != StartingExt && ext != ReadyExt {
			continue
		}
		var session Session
		text, err := os.ReadFile(filepath.Join(SessionsDir(root), file.Name()))
		if err == nil && json.Unmarshal(text, &session) == nil {
			sessions = append(sessions, session)
		}
	}
	return sessions
}
