// Package wire defines what the programs send to one another: protobuf messages, subjects of the NATS bus,
// shared limits, and the types of the agent API (the names that start with Local). An agent is the process
// that starts replicas on one machine.
package wire

import "time"

// Subjects of the bus. No subject contains user input; names are in the payload. Each comment says who
// publishes, who subscribes, and how a lost message is recovered.
const (
	// SubjectWake carries an edge's request to start a sleeping function to all scalers. The scaler that
	// WakeGroup selects acts immediately. The edge repeats a lost request, and a duplicate or late one is
	// harmless because scaling up from zero is idempotent.
	SubjectWake = "slimfaas.wake"
	// WakeGroup is the NATS queue group (a set of subscribers of which one gets each message) in which the
	// bus selects the scaler that acts on a wake first.
	WakeGroup = "slimfaas.wake.first"
	// SubjectReplicaHint carries a new replica from the scaler that woke the function to the edges. If it is
	// lost, they learn of the replica from the function table.
	SubjectReplicaHint = "slimfaas.sighting" // the old name is kept for compatibility
	// SubjectRecord carries RecordAnnouncements from the leading scaler to edges and queue nodes. The next
	// digest reveals a loss within a second.
	SubjectRecord = "slimfaas.table.record"
	// SubjectDigest carries the digest (a checksum) of the function table from the leading scaler to edges
	// and queue nodes, every second. The next digest replaces a lost one.
	SubjectDigest = "slimfaas.table.digest"
	// SubjectDigestRequest carries a new leading scaler's request for the digests of edges and queue nodes.
	SubjectDigestRequest = "slimfaas.table.ask"
	// SubjectLoad carries an edge's load, and the replicas that refuse connections, to all scalers and to
	// edges whose dashboard is open. Changes are sent every second, and a full report every 5 s repairs
	// losses.
	SubjectLoad = "slimfaas.load"
	// SubjectLoadRequest carries an edge's request for full load reports from the other edges, when its dashboard
	// is opened or its health issues are requested, and the leading scaler's when it lacks one. If it is lost, the
	// sender asks again or waits for the next full report. A metrics scrape asks only for direct replies about some
	// functions; see LoadAsk.
	SubjectLoadRequest = "slimfaas.load.ask"
	// SubjectAttempts carries an edge's request for the other edges' recent attempts to deliver async calls.
	// After a loss, an operator sees an incomplete history.
	SubjectAttempts = "slimfaas.attempts"
	// SubjectDemand carries each function's backlog of async calls from the queue's leader to all scalers.
	// Changes are sent every second, and a full report every 5 s repairs losses.
	SubjectDemand = "slimfaas.demand"
	// SubjectCoordinationChanged carries a notice from the queue's leader to all scalers when an operator's
	// override changes or a lock is released. After a loss, polling finds the override within 5 s and the
	// lock within 1 s.
	SubjectCoordinationChanged = "slimfaas.facts"
	// SubjectJobs carries a notice from the queue's leader to all scalers when job runs change. The leading
	// scaler also polls every second.
	SubjectJobs = "slimfaas.jobs"
	// SubjectExplain carries an edge's request that the leading scaler explain its scaling decisions. After a
	// loss, the edge times out and responds with 503.
	SubjectExplain = "slimfaas.explain"
	// SubjectStatsFlush carries an edge's request that the edges and the leading scaler submit their statistics
	// and then reply. After a loss, up to a minute of statistics is missing from the result.
	SubjectStatsFlush = "slimfaas.stats.ask"
	// SubjectEdgeHello carries each edge's announcement to the other edges, every second. After three losses
	// in a row, they stop asking that edge to help deliver events.
	SubjectEdgeHello = "slimfaas.edge.hello"
	// SubjectEventShare lets edges share the fan-out of an event with many subscribers. The edge that publishes the
	// event sends a part of the deliveries to another edge, the helper. The subject is followed by a dot and the
	// helper's incarnation. After a loss, the publishing edge makes the calls itself: all of them after
	// EventAckTimeout, or the remaining ones after EventHelperTimeout.
	SubjectEventShare = "slimfaas.event.share"
)

// Limits and intervals that both sides must agree on.
const (
	// MaxBusMessage is the largest message on the bus, in bytes.
	MaxBusMessage = 64 << 10
	// MaxInlineRecord is the largest function table record that is published whole, in bytes. Of a larger one
	// only the version is announced, and the receivers pull it.
	MaxInlineRecord = 48 << 10
	// MaxPayload is the largest StoredRequest (the HTTP request of an async call, as the queue stores it) in
	// one Raft command, in bytes. A body larger than MaxInlineBody is uploaded beforehand, in parts (ADR 16).
	MaxPayload = 1<<20 + 64<<10
	// MaxInlineBody is the largest body within a StoredRequest, in bytes.
	MaxInlineBody = 1 << 20
	// MaxFrame is the maximum number of payload bytes in one RPC message. A larger payload is split into
	// frames of this size.
	MaxFrame = 256 << 10
	// PartSize is the size of one part of a large body, in bytes. It is half of MaxBatchBytes, so that a Raft
	// log entry with a part still has capacity for other commands.
	PartSize = MaxFrame
	// MaxBatchBytes and MaxBatchOps limit a batch of queue operations, in both the edge and the queue's
	// leader. A larger operation is sent alone.
	MaxBatchBytes = 512 << 10
	MaxBatchOps   = 1024
	// MaxBatchesInFlight is how many batches one sender may have in flight. The next batch accumulates
	// meanwhile.
	MaxBatchesInFlight = 2

	// MaxResponseBody is the largest response body of a function that is stored for the caller, in bytes.
	MaxResponseBody = 1 << 20
	// MaxDelay, MaxAge and MaxResultRetention bound the options of an async call: the delay before its first
	// attempt, the age at which it expires, and how long its result is stored.
	MaxDelay           = 30 * 24 * time.Hour
	MaxAge             = 365 * 24 * time.Hour
	MaxResultRetention = 7 * 24 * time.Hour
	// MaxIdempotencyKey is the maximum length of an idempotency key, in bytes. A key is remembered for
	// IdempotencyWindow, together with a request hash of RequestHashSize bytes.
	MaxIdempotencyKey = 200
	IdempotencyWindow = 24 * time.Hour
	RequestHashSize   = 16

	// HeartbeatInterval is the interval at which edges and scalers renew their sessions with the queue.
	HeartbeatInterval = time.Second
	// EdgeSessionTTL and ScalerSessionTTL are how long the queue's leader keeps a session without a
	// heartbeat.
	EdgeSessionTTL   = 4 * time.Second
	ScalerSessionTTL = 8 * time.Second
	// ReportInterval and FullReportInterval are the intervals of incremental and full load and demand
	// reports.
	ReportInterval     = time.Second
	FullReportInterval = 5 * time.Second
	// HelloInterval is the interval of the announcements on SubjectEdgeHello. An edge that sent none for
	// EdgeHelloTTL is no longer asked to help deliver events.
	HelloInterval = time.Second
	EdgeHelloTTL  = 3500 * time.Millisecond
	// EventAckTimeout is how long the edge that publishes an event waits for a helper edge to acknowledge its
	// share of the deliveries (see SubjectEventShare), and EventHelperTimeout is how long the helper may be
	// silent afterwards. A helper waits at most half of EventHelperTimeout for the signal to begin, so it
	// never starts calls that the publishing edge has taken back.
	EventAckTimeout    = 200 * time.Millisecond
	EventHelperTimeout = 2 * time.Second
	// DigestInterval is the interval of table digests.
	DigestInterval = time.Second
	// DeletionRetention is how long a deleted function's record stays in the table.
	DeletionRetention = 10 * time.Minute
	// UserStopWait is how long after its user has stopped a function requests still wait for it. A restart begins like
	// a stop.
	UserStopWait = 30 * time.Second
	// ReplicaHintTTL is how long an edge uses a replica from a ReplicaHint that no record has confirmed.
	ReplicaHintTTL = 30 * time.Second

	// ScalerLock names the lock in the queue that the leading scaler holds.
	ScalerLock = "scaler"
)

// MaxResponseExcerpt is how many bytes of its last response a dead letter keeps.
const MaxResponseExcerpt = 1 << 10
