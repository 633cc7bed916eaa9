package wire

import (
	"slices"
	"time"
)

// LocalPathReloadProjects is the route of an edge's admin listener that applies EDGE_PROJECTS_FILE again: POST without
// a body → the error of each port that could not be opened, by number.
const LocalPathReloadProjects = "/reload-projects"

// LocalPathStop is the route of an edge's admin listener that takes a POST of LocalStop, with the edges' token. The
// response begins when the stage has done its waiting. The stage lasts as long as the request, so nothing is left over
// if the supervisor dies.
const LocalPathStop = "/stop"

// LocalStop is a stage of the stop of a project or a whole stack.
//
// In the first, the functions get no more async attempts and events, but still serve. The edge waits for the calls that
// are running or owe a callback. At the deadline it cancels the attempts that remain, and refuses their callbacks, so
// that none of these handlers takes a refusal for a result.
type LocalStop struct {
	Functions []string `json:"functions,omitempty"`
	// ProcessGroups are those of the project's processes. The edge adds the functions of their workers to Functions.
	ProcessGroups []int `json:"processGroups,omitempty"`
	// IsWholeStack stands for all functions, and makes the edge close its public HTTP ports permanently.
	IsWholeStack bool `json:"wholeStack,omitempty"`
	// RefusesCalls selects the second stage, which precedes the functions' stop signal. The edge refuses their sync
	// calls unless those are nested, closes their standing connections, and waits until no call is open.
	RefusesCalls bool      `json:"refusesCalls,omitempty"`
	Deadline     time.Time `json:"deadline"` // of the wait
}

// Covers reports whether the stage applies to a function.
func (s *LocalStop) Covers(function string) bool {
	return s.IsWholeStack || slices.Contains(s.Functions, function)
}

// LocalPathInternalGroups is the route of the supervisor from which edges learn whom to trust: GET → the process groups
// of trusted functions and job runs. It needs no token, because it reveals only what ps does.
const LocalPathInternalGroups = "/v1/internal-groups"

// LocalSharedNamespace is the namespace of the stack that `slimfaas up` shares between projects. A name that is
// qualified with it, such as api.slimfaas, means the same in every project.
const LocalSharedNamespace = "slimfaas"

// LocalProjects is the content of EDGE_PROJECTS_FILE, which the local supervisor writes.
type LocalProjects struct {
	Ports map[int]LocalProject `json:"ports,omitempty"`
	// AmbiguousNames are the names that commands translate in some project's directory.
	AmbiguousNames []string `json:"ambiguousNames,omitempty"`
}

// LocalProject maps the names that a project declares to those that it got instead.
type LocalProject struct {
	Folder    string            `json:"folder"`
	Functions map[string]string `json:"functions,omitempty"`
	Jobs      map[string]string `json:"jobs,omitempty"`
	Hosts     map[string]string `json:"hosts,omitempty"` // of the form NAME.localhost
	// IsForUntrusted marks the port of the project's untrusted functions, which does not make its callers internal.
	IsForUntrusted bool `json:"isForUntrusted,omitempty"`
}
