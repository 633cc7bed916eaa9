package wire

// LocalPathReloadProjects is the route of an edge's admin listener that applies EDGE_PROJECTS_FILE again: POST without
// a body → the error of each port that could not be opened, by number.
const LocalPathReloadProjects = "/reload-projects"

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
