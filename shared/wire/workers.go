package wire

const (
	// KindWorker is FunctionRecord.Kind of a function that workers serve. The word is the original's.
	KindWorker = "WebSocket"
	// KnowsWorkers ends the incarnation of an edge that can call workers. The queue stores incarnations, so each
	// leader knows whether an older edge runs.
	KnowsWorkers = "-w"
	// MaxWorkerChanges is how many workers may join in one request, and how many may leave.
	MaxWorkerChanges = 512
)

// WorkerName is the name of the replica that a worker is.
func WorkerName(id string) string { return "ws-" + id[:min(len(id), 12)] }
