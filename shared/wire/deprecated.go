package wire

// EdgeForgotten is the former name of EdgeHelloTTL.
//
// Deprecated: Use EdgeHelloTTL.
const EdgeForgotten = EdgeHelloTTL

// EventSilence is the former name of EventHelperTimeout.
//
// Deprecated: Use EventHelperTimeout.
const EventSilence = EventHelperTimeout

// KnowsWorkers is the former name of WorkerSupportSuffix.
//
// Deprecated: Use WorkerSupportSuffix.
const KnowsWorkers = WorkerSupportSuffix

// BatchShare is the former name of NextBatchLimit.
//
// Deprecated: Use NextBatchLimit.
func BatchShare(waiting, inFlight int) int {
	return NextBatchLimit(waiting, inFlight)
}

// LocalJoinedHere is the former name of LocalJoinEventAccepted.
//
// Deprecated: Use LocalJoinEventAccepted.
const LocalJoinedHere = LocalJoinEventAccepted

// LocalJoinedReady is the former name of LocalJoinEventReady.
//
// Deprecated: Use LocalJoinEventReady.
const LocalJoinedReady = LocalJoinEventReady

// LocalJoinedError is the former name of LocalJoinEventError.
//
// Deprecated: Use LocalJoinEventError.
const LocalJoinedError = LocalJoinEventError

// LocalRunOutput is the former name of MaxLocalRunOutputBytes.
//
// Deprecated: Use MaxLocalRunOutputBytes.
const LocalRunOutput = MaxLocalRunOutputBytes

// LocalUse is the former name of LocalResources.
//
// Deprecated: Use LocalResources.
type LocalUse = LocalResources

// SubjectTableAsk is the former name of SubjectDigestRequest.
//
// Deprecated: Use SubjectDigestRequest.
const SubjectTableAsk = SubjectDigestRequest

// SubjectLoadAsk is the former name of SubjectLoadRequest.
//
// Deprecated: Use SubjectLoadRequest.
const SubjectLoadAsk = SubjectLoadRequest

// SubjectFacts is the former name of SubjectCoordinationChanged.
//
// Deprecated: Use SubjectCoordinationChanged.
const SubjectFacts = SubjectCoordinationChanged

// SubjectStatsAsk is the former name of SubjectStatsFlush.
//
// Deprecated: Use SubjectStatsFlush.
const SubjectStatsAsk = SubjectStatsFlush

// MaxAnswerBody is the former name of MaxResponseBody.
//
// Deprecated: Use MaxResponseBody.
const MaxAnswerBody = MaxResponseBody

// MaxKeepResult is the former name of MaxResultRetention.
//
// Deprecated: Use MaxResultRetention.
const MaxKeepResult = MaxResultRetention

// HeartbeatEvery is the former name of HeartbeatInterval.
//
// Deprecated: Use HeartbeatInterval.
const HeartbeatEvery = HeartbeatInterval

// ReportEvery is the former name of ReportInterval.
//
// Deprecated: Use ReportInterval.
const ReportEvery = ReportInterval

// FullReportEvery is the former name of FullReportInterval.
//
// Deprecated: Use FullReportInterval.
const FullReportEvery = FullReportInterval

// HelloEvery is the former name of HelloInterval.
//
// Deprecated: Use HelloInterval.
const HelloEvery = HelloInterval

// EventAckWithin is the former name of EventAckTimeout.
//
// Deprecated: Use EventAckTimeout.
const EventAckWithin = EventAckTimeout

// DigestEvery is the former name of DigestInterval.
//
// Deprecated: Use DigestInterval.
const DigestEvery = DigestInterval

// DeletionKept is the former name of DeletionRetention.
//
// Deprecated: Use DeletionRetention.
const DeletionKept = DeletionRetention

// ReplicaHintKept is the former name of ReplicaHintTTL.
//
// Deprecated: Use ReplicaHintTTL.
const ReplicaHintKept = ReplicaHintTTL
