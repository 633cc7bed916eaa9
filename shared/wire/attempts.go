package wire

// These values of TryResult.Error say that the replica dropped the connection during an attempt, as it does when it
// crashes. The queue recognizes them in results and in stored calls, also from older releases, so they must not change.
const (
	ReasonConnectionReset  = "connection reset by the function"
	ReasonConnectionClosed = "the function closed the connection without a response"
)

// Values of Stall.Cause, which are also those of a metric's label.
const (
	StallNoReplica   = "no-replica"
	StallNoEdge      = "no-edge"
	StallUnreachable = "unreachable"
	StallBusy        = "busy"
	StallFailing     = "failing"
	StallNoResponse  = "no-response"
	StallNoCallback  = "no-callback"
	StallIsolation   = "isolation"
	StallNoTable     = "no-table"
)
