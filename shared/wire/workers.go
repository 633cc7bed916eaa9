package wire

const (
	// KindWorker is the FunctionRecord.Kind of a function that workers serve. The value comes from SlimFaas
	// for .NET.
	KindWorker = "WebSocket"
	// WorkerSupportSuffix ends the incarnation of an edge that can call workers. The queue stores
	// incarnations, so every leader can tell whether an older edge is running.
	WorkerSupportSuffix = "-w"
	// MaxWorkerChanges is how many workers may join in one request, and how many may leave.
	MaxWorkerChanges = 512
)

// WorkerName returns the replica name of the worker with the given ID.
func WorkerName(id string) string { return "ws-" + id[:min(len(id), 12)] }
