package wire

import "time"

const (
	// KindWorker is the FunctionRecord.Kind of a function that is served by workers: processes that connect
	// to an edge over WebSocket. The value comes from SlimFaas for .NET.
	KindWorker = "WebSocket"
	// WorkersUnknownRecord names a record that is in the function table while the table may lack the functions of
	// workers, because the queue has not listed them yet. It is named like the record of a job, which no release takes
	// for a function.
	WorkersUnknownRecord = "job//workers-unknown"
	// MaxWorkerChanges is how many connected workers an edge may report to the queue in one request, and how
	// many disconnected ones.
	MaxWorkerChanges = 512
	// WorkerStreamsTimeout is how long the queue waits for the subscriptions of a new worker to start.
	WorkerStreamsTimeout = 3 * time.Second
)

// WorkerName returns the replica name of the worker with the given ID.
func WorkerName(id string) string { return "ws-" + id[:min(len(id), 12)] }

// ExternalWorkerHolder is the WorkerFunction.Holder of a worker that is admitted only because registration is open to
// everyone.
const ExternalWorkerHolder = "external"
