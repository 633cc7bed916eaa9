package wire

// EdgeForgotten is the former name of [EdgeHelloTTL].
//
// Deprecated: Use EdgeHelloTTL.
const EdgeForgotten = EdgeHelloTTL

// EventSilence is the former name of [EventHelperTimeout].
//
// Deprecated: Use EventHelperTimeout.
const EventSilence = EventHelperTimeout

// KnowsWorkers is the former name of [WorkerSupportSuffix].
//
// Deprecated: Use WorkerSupportSuffix.
const KnowsWorkers = WorkerSupportSuffix
