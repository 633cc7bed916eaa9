package wire

// EdgeForgotten is how long an edge (a proxy process) may go without announcing itself before the other edges
// stop asking it to help deliver events. It is the former name of EdgeHelloTTL.
//
// Deprecated: Use EdgeHelloTTL.
const EdgeForgotten = EdgeHelloTTL

// EventSilence is how long an edge that helps to deliver an event may be silent after it has acknowledged its
// share of the deliveries. It is the former name of EventHelperTimeout.
//
// Deprecated: Use EventHelperTimeout.
const EventSilence = EventHelperTimeout

// KnowsWorkers is appended to the ID of an edge's process to show that the edge can call workers. It is the
// former name of WorkerSupportSuffix.
//
// Deprecated: Use WorkerSupportSuffix.
const KnowsWorkers = WorkerSupportSuffix

// BatchShare returns the maximum number of operations for the next batch that a client sends to the queue's
// leader, given the numbers of operations that are waiting and in flight. It is the former name of
// NextBatchLimit.
//
// Deprecated: Use NextBatchLimit.
func BatchShare(waiting, inFlight int) int {
	return NextBatchLimit(waiting, inFlight)
}

// LocalJoinedHere is the progress event of a join (by which a project adds its functions to a running local
// supervisor) that says that the names are assigned and the processes can start. It is the former name of
// LocalJoinEventAccepted.
//
// Deprecated: Use LocalJoinEventAccepted.
const LocalJoinedHere = LocalJoinEventAccepted

// LocalJoinedReady is the progress event of a join that says that every function can be called. It is the
// former name of LocalJoinEventReady.
//
// Deprecated: Use LocalJoinEventReady.
const LocalJoinedReady = LocalJoinEventReady

// LocalJoinedError is the progress event of a join that has failed. It is the former name of
// LocalJoinEventError.
//
// Deprecated: Use LocalJoinEventError.
const LocalJoinedError = LocalJoinEventError

// LocalRunOutput is the size limit of LocalRun.Output, in bytes. It is the former name of
// MaxLocalRunOutputBytes.
//
// Deprecated: Use MaxLocalRunOutputBytes.
const LocalRunOutput = MaxLocalRunOutputBytes

// LocalUse is an amount of memory and CPU usage. It is the former name of LocalResources.
//
// Deprecated: Use LocalResources.
type LocalUse = LocalResources

// SubjectTableAsk is the bus (NATS) subject on which the leading scaler asks edges and queue nodes for their
// digests, the checksums of their copies of the function table. It is the former name of
// SubjectDigestRequest.
//
// Deprecated: Use SubjectDigestRequest.
const SubjectTableAsk = SubjectDigestRequest

// SubjectLoadAsk is the bus subject on which an edge asks the other edges for full load reports. It is the
// former name of SubjectLoadRequest.
//
// Deprecated: Use SubjectLoadRequest.
const SubjectLoadAsk = SubjectLoadRequest

// SubjectFacts is the bus subject on which the queue tells the scalers that an operator's override has
// changed or a lock was released. It is the former name of SubjectCoordinationChanged.
//
// Deprecated: Use SubjectCoordinationChanged.
const SubjectFacts = SubjectCoordinationChanged

// SubjectStatsAsk is the bus subject on which an edge asks the edges and the leading scaler to submit their
// statistics. It is the former name of SubjectStatsFlush.
//
// Deprecated: Use SubjectStatsFlush.
const SubjectStatsAsk = SubjectStatsFlush

// MaxAnswerBody is the largest response body of a function that is stored for the caller, in bytes. It is the
// former name of MaxResponseBody.
//
// Deprecated: Use MaxResponseBody.
const MaxAnswerBody = MaxResponseBody

// MaxKeepResult is the longest time for which the result of an async call can be kept. It is the former name
// of MaxResultRetention.
//
// Deprecated: Use MaxResultRetention.
const MaxKeepResult = MaxResultRetention

// HeartbeatEvery is the interval at which edges and scalers renew their sessions with the queue. It is the
// former name of HeartbeatInterval.
//
// Deprecated: Use HeartbeatInterval.
const HeartbeatEvery = HeartbeatInterval

// ReportEvery is the interval of incremental load and demand reports. It is the former name of
// ReportInterval.
//
// Deprecated: Use ReportInterval.
const ReportEvery = ReportInterval

// FullReportEvery is the interval of full load and demand reports. It is the former name of
// FullReportInterval.
//
// Deprecated: Use FullReportInterval.
const FullReportEvery = FullReportInterval

// HelloEvery is the interval at which an edge announces itself on SubjectEdgeHello. It is the former name of
// HelloInterval.
//
// Deprecated: Use HelloInterval.
const HelloEvery = HelloInterval

// EventAckWithin is how long the edge that publishes an event waits for a helping edge to acknowledge its
// share of the deliveries. It is the former name of EventAckTimeout.
//
// Deprecated: Use EventAckTimeout.
const EventAckWithin = EventAckTimeout

// DigestEvery is the interval at which digests of the function table are published. It is the former name of
// DigestInterval.
//
// Deprecated: Use DigestInterval.
const DigestEvery = DigestInterval

// DeletionKept is how long a deleted function's record stays in the function table. It is the former name of
// DeletionRetention.
//
// Deprecated: Use DeletionRetention.
const DeletionKept = DeletionRetention

// ReplicaHintKept is how long an edge uses a replica that it knows only from a ReplicaHint, and not yet from
// the function table. It is the former name of ReplicaHintTTL.
//
// Deprecated: Use ReplicaHintTTL.
const ReplicaHintKept = ReplicaHintTTL
