package wire

import "encoding/json"

// LocalPathJoin is the route on which a client adds a project's functions, processes and jobs to a stack that is
// already running: POST LocalJoin → newline-delimited LocalJoined. They stay while the client keeps the connection
// open, and are shut down gracefully when it closes for any reason. Both sides ignore unknown JSON fields, so they may
// be of different releases.
const LocalPathJoin = "/v1/join"

// LocalJoin describes what a client adds to the stack.
type LocalJoin struct {
	// Folder is the absolute path of the project directory. A later join from the same directory gets the
	// same names, and so receives the calls queued for them.
	Folder  string          `json:"folder"`
	Environ []string        `json:"environ"` // NAME=value entries that its processes inherit
	Parts   json.RawMessage `json:"parts"`   // the functions, processes and jobs, as a manifest.Parts
	// ExactNames is set if the user chose the functions' names explicitly. A function, job or process then gets its
	// requested name even if a project in another directory used it earlier, unless that project is running, or calls,
	// a pause, unfinished runs or schedules are still stored under the name.
	ExactNames bool `json:"exactNames,omitempty"`
	// FormerFolder is a project directory that no longer exists. The project adopts those of its names that it declares,
	// with everything that is stored under them.
	FormerFolder string `json:"formerFolder,omitempty"`
	// Port is an entry of a function's SlimFaas/Listen that the user gave on the command line.
	Port int `json:"port,omitempty"`
	// DefinitionFiles are the files from which Parts was read.
	DefinitionFiles []string `json:"definitionFiles,omitempty"`
}

// Types of LocalJoined.
const (
	LocalJoinEventAccepted = "joined" // the names are assigned, and the processes can start
	LocalJoinEventReady    = "ready"  // every function can be called
	LocalJoinEventError    = "error"  // the join has failed; Error has the reason
)

// LocalJoined is one progress event of a join, sent as one line of the streamed response.
type LocalJoined struct {
	Type  string            `json:"type"`
	Names map[string]string `json:"names,omitempty"` // maps requested function names to assigned ones
	// Processes and Jobs map the names of helper processes and jobs in the same way.
	Processes map[string]string `json:"processes,omitempty"`
	Jobs      map[string]string `json:"jobs,omitempty"`
	// Renamed explains, for each requested name that was not granted, why not and how to free that name. The key of a
	// job is job/NAME, and that of a process is process/NAME.
	Renamed map[string]string `json:"renamed,omitempty"`
	// Version is the supervisor's version.
	Version string `json:"version,omitempty"`
	// Dashboard is the dashboard's URL.
	Dashboard string `json:"dashboard,omitempty"`
	// PortURLs has the URLs of the functions' own ports, by assigned name. It is sent with LocalJoinEventReady.
	PortURLs map[string][]string `json:"portUrls,omitempty"`
	// HostHolders has the entries of SlimFaas/Host that a function did not get, with the function that has each. It is
	// sent with PortURLs.
	HostHolders map[string]string `json:"hostHolders,omitempty"`
	// Session identifies the join in a LocalReload. A supervisor that cannot reload does not send it.
	Session string `json:"session,omitempty"`
	// Changes says what a reload did with each function, by assigned name: "added", "removed", "restarted" or,
	// if it was not running, "updated". The key of a job is job/NAME.
	Changes map[string]string `json:"changes,omitempty"`
	// ReloadsJobs is set by a supervisor that applies the jobs of a LocalReload.
	ReloadsJobs bool `json:"reloadsJobs,omitempty"`
	// ProjectURL is the project's SLIMFAAS_URL, if it has a port on which its names are translated.
	ProjectURL string `json:"projectUrl,omitempty"`
	// RemovedLogs names the logs that were deleted because the project took over their names.
	RemovedLogs []string `json:"removedLogs,omitempty"`

	URL   string   `json:"url,omitempty"`   // the stack's entry point
	Notes []string `json:"notes,omitempty"` // messages to show to the user
	Error string   `json:"error,omitempty"`
}

// LocalPathReload replaces the functions and jobs of a join: POST LocalReload → LocalJoined. Unchanged functions keep
// running. The response follows when the change has been applied.
const LocalPathReload = "/v1/reload"

// LocalReload holds all functions and jobs that a join is to have from now on.
type LocalReload struct {
	Session string          `json:"session"`
	Parts   json.RawMessage `json:"parts"` // a manifest.Parts, whose processes are ignored
}

// LocalPathRestart restarts a function or a process immediately, even during its crash backoff: POST
// LocalRestart → LocalScaled, which serves as the generic response body here and has only Error set. The
// response does not wait for the restart. A sleeping function stays asleep.
const LocalPathRestart = "/v1/restart"

// LocalRestart names either a function or a process, as it is called in the stack.
type LocalRestart struct {
	Function string `json:"function,omitempty"`
	Process  string `json:"process,omitempty"`
	// EvenIfExited also starts a process that its restart policy leaves down.
	EvenIfExited bool `json:"evenIfExited,omitempty"`
}
