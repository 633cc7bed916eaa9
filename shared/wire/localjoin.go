package wire

import "encoding/json"

// LocalPathJoin brings functions, processes and jobs to a stack that runs: POST LocalJoin → newline-delimited LocalJoined. They stay as long as
// the caller keeps the connection open, and are taken away in order when it ends, however it ends. Neither end minds members that it does not
// know, so a program of one release can join a stack of another.
const LocalPathJoin = "/v1/join"

// LocalJoin is what somebody brings.
type LocalJoin struct {
	// Folder is where it comes from, absolute. What comes from there again has the same names again, and finds the calls that wait for it.
	Folder  string          `json:"folder"`
	Environ []string        `json:"environ"` // lines NAME=value that its programs inherit
	Parts   json.RawMessage `json:"parts"`   // of type manifest.Parts of deploy/local
	// ExactNames is set if the user chose the functions' names. They then take over a name that another folder
	// used earlier, unless that folder is running or calls are stored under the name.
	ExactNames bool `json:"exactNames,omitempty"`
}

// Types of LocalJoined.
const (
	LocalJoinedHere  = "joined" // the names are given, and the programs can start
	LocalJoinedReady = "ready"  // a call of each function would succeed
	LocalJoinedError = "error"  // it ends, and Error says why
)

// LocalJoined is one line of the answer.
type LocalJoined struct {
	Type  string            `json:"type"`
	Names map[string]string `json:"names,omitempty"` // of functions: as they were written → as they are here
	// Processes are the names of helpers in the same way.
	Processes map[string]string `json:"processes,omitempty"`
	Jobs      map[string]string `json:"jobs,omitempty"` // likewise
	// Renamed explains, by the name as written, why a function did not get that name and how to free it.
	Renamed map[string]string `json:"renamed,omitempty"`
	// Dashboard is the dashboard's URL. Supervisors of earlier releases do not send it.
	Dashboard string `json:"dashboard,omitempty"`

	URL   string   `json:"url,omitempty"`   // of the stack's entry
	Notes []string `json:"notes,omitempty"` // what people want to know of it
	Error string   `json:"error,omitempty"`
}

// LocalPathRestart restarts a function or a process at once, also during its crash back-off: POST LocalRestart →
// LocalScaled with nothing but Error. The response does not wait for the restart. A sleeping function stays asleep.
const LocalPathRestart = "/v1/restart"

// LocalRestart names either a function or a process, as it is called in the stack.
type LocalRestart struct {
	Function string `json:"function,omitempty"`
	Process  string `json:"process,omitempty"`
}
