package wire

const (
	// KindWorker is the FunctionRecord.Kind of a function that is served by workers: processes that connect
	// to an edge over WebSocket. The value comes from SlimFaas for .NET.
	KindWorker = "WebSocket"
	// WorkerSupportSuffix is appended to the incarnation (the unique ID of one process) of an edge that can
	// call workers. The queue stores incarnations, so each of its leaders can tell whether an edge without
	// worker support is running.
	WorkerSupportSuffix = "-w"
	// MaxWorkerChanges is how many workers may join in one request, and how many may leave.
	MaxWorkerChanges = 512
)

// WorkerName returns the replica name of the worker with the given ID.
func WorkerName(id string) string { return "ws-" + id[:min(len(id), 12)] }
