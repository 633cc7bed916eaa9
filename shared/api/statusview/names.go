package statusview

// NameRelease is the response to DELETE /names/{function}.
type NameRelease struct {
	Released bool   `json:"Released"`
	Project  string `json:"Project"`
}

// ReservedHost is one element of GET /hosts.
type ReservedHost struct {
	Host     string `json:"Host"`
	Function string `json:"Function"`
	State    string `json:"State"`
}

// WorkerName describes a function name that workers (replicas that connect to a proxy node to receive calls)
// have registered. It is one element of GET /workers.
type WorkerName struct {
	Name             string `json:"Name"`
	QuotaOwner       string `json:"Holder"` // whose quota the name counts against, such as an API key's holder
	ConnectedWorkers int    `json:"Workers"`
	// HasStoredCalls is set if unfinished calls or dead letters (permanently failed calls) are stored under
	// the name.
	HasStoredCalls bool `json:"HasCalls"`
}

// DeletedWorkerNames is the response to DELETE /workers/{name}. It counts the names that were deleted and kept.
type DeletedWorkerNames struct {
	Deleted int `json:"Forgotten"`
	Kept    int `json:"Kept"` // names that match, but have workers or stored calls
}
