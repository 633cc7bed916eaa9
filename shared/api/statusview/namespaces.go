package statusview

// Namespace is what the queue stores for a Kubernetes namespace. It is one element of GET /namespaces.
type Namespace struct {
	Name      string `json:"Name"`
	IsPreview bool   `json:"Preview"`
	// Functions includes those of connected workers.
	Functions int `json:"Functions"`
	Jobs      int `json:"Jobs"`

	Calls       uint64 `json:"Calls"` // unfinished async calls
	DeadLetters int    `json:"DeadLetters"`
	Streams     int    `json:"Streams"`   // its own, and the shared ones to which it subscribes
	DataItems   int    `json:"DataItems"` // values, hashsets and files
	DataBytes   uint64 `json:"DataBytes"`
	Schedules   int    `json:"Schedules"` // scheduled calls, and job schedules that were added over HTTP
	Runs        int    `json:"Runs"`
	WorkerNames int    `json:"WorkerNames"` // those without a connected worker
	Overrides   int    `json:"Overrides"`   // pauses and manual replica counts
}

// IsInUse reports whether the namespace has a function or a job.
func (n *Namespace) IsInUse() bool { return n.Functions+n.Jobs > 0 }
