package harness

import (
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
)

// Delivery is one attempt to deliver a stream message, as the subscriber saw it.
type Delivery struct {
	Stream    string
	Sequence  uint64
	ElementID string
	Replica   string // the index of a recorder's replica
	Checksum  uint32 // CRC-32 of the body
	Status    int    // of the subscriber's response
	At        time.Time
}

// Deliveries is a list of attempts, in the order of their arrival.
type Deliveries []Delivery

// Processed returns the attempts of one stream that the subscriber did not fail.
func (d Deliveries) Processed(stream string) Deliveries {
	return slices.DeleteFunc(slices.Clone(d), func(delivery Delivery) bool {
		return delivery.Stream != stream || delivery.Status >= http.StatusMultipleChoices
	})
}

// CountBySequence returns the number of attempts of each message.
func (d Deliveries) CountBySequence() map[uint64]int {
	counts := make(map[uint64]int, len(d))
	for _, delivery := range d {
		counts[delivery.Sequence]++
	}
	return counts
}

// ExpectRange checks that the messages from first to last were delivered, and no others.
func (d Deliveries) ExpectRange(t *testing.T, function string, first, last uint64) {
	t.Helper()
	unexpected := d.CountBySequence()
	var missing []uint64
	for sequence := first; sequence <= last; sequence++ {
		if unexpected[sequence] == 0 {
			missing = append(missing, sequence)
		}
		delete(unexpected, sequence)
	}
	if len(missing)+len(unexpected) > 0 {
		t.Errorf("%s should have messages %d to %d, but lacks %d, such as %v, and has %d others, such as %v",
			function, first, last, len(missing), missing[:min(len(missing), 10)],
			len(unexpected), slices.Sorted(maps.Keys(unexpected))[:min(len(unexpected), 10)])
	}
}

// ExpectRangeOnce is like ExpectRange, and also checks that no message was delivered twice.
func (d Deliveries) ExpectRangeOnce(t *testing.T, function string, first, last uint64) {
	t.Helper()
	d.ExpectRange(t, function, first, last)
	if repeats := len(d) - len(d.CountBySequence()); repeats > 0 {
		t.Errorf("%s got %d repeated messages", function, repeats)
	}
}

// ExpectOnReplicas checks that each message from first to last has reached exactly replicaCount replicas.
func (d Deliveries) ExpectOnReplicas(t *testing.T, replicaCount int, first, last uint64) {
	t.Helper()
	replicasBySequence := map[uint64][]string{}
	for _, delivery := range d {
		if replicas := replicasBySequence[delivery.Sequence]; !slices.Contains(replicas, delivery.Replica) {
			replicasBySequence[delivery.Sequence] = append(replicas, delivery.Replica)
		}
	}
	for sequence := first; sequence <= last; sequence++ {
		if got := replicasBySequence[sequence]; len(got) != replicaCount {
			t.Errorf("message %d has reached the replicas %q, want %d replicas", sequence, got, replicaCount)
			return
		}
	}
}

// newDelivery describes a request with the given header that has just arrived.
func newDelivery(header http.Header, checksum uint32) Delivery {
	return Delivery{
		Stream:    header.Get("SlimFaas-Stream-Name"),
		Sequence:  MessageSequence(header.Get("SlimFaas-Stream-Message-Id")),
		ElementID: header.Get("SlimFaas-Element-Id"),
		Checksum:  checksum,
		Status:    http.StatusOK,
		At:        time.Now(),
	}
}

// Deliveries returns the stream messages that a function which runs the recorder has received.
func (r Records) Deliveries(t testing.TB, function string) (deliveries Deliveries) {
	t.Helper()
	for _, request := range r.Requests(t, function) {
		delivery := newDelivery(request.Header, crc32.ChecksumIEEE([]byte(request.Body)))
		delivery.At = time.UnixMilli(request.AtMs)
		delivery.Replica = request.Replica
		deliveries = append(deliveries, delivery)
	}
	return deliveries
}

// Subscriber is a function that runs in the test's process and records the stream messages that it receives. It
// serves HTTP through Function, or acts as a worker through HandleWorkerCall. The zero value responds with 200.
type Subscriber struct {
	// Respond, if set, returns the status for an attempt. It is called concurrently.
	Respond func(Delivery) (status int)
	// Down makes the health check fail, so that the function has no ready replica.
	Down atomic.Bool

	mu         sync.Mutex
	deliveries Deliveries // guarded by mu
}

// NewDownSubscriber returns a Subscriber that receives nothing until the test clears Down.
func NewDownSubscriber() *Subscriber {
	s := &Subscriber{}
	s.Down.Store(true)
	return s
}

// Function starts the subscriber's HTTP server, and returns its entry for the manifest. annotationPairs holds
// alternating keys, without the SlimFaas/ prefix, and values.
func (s *Subscriber) Function(t *testing.T, name string, annotationPairs ...string) Function {
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	annotations := map[string]string{}
	for pair := range slices.Chunk(annotationPairs, 2) {
		annotations[pair[0]] = pair[1]
	}
	return Function{Name: name, DebugURL: server.URL, Annotations: annotations}
}

var copyBuffers = sync.Pool{New: func() any { return new([32 << 10]byte) }}

func (s *Subscriber) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.Down.Load() {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if r.Method != http.MethodPost {
		return // a health check
	}
	checksum := crc32.NewIEEE()
	buffer, _ := copyBuffers.Get().(*[32 << 10]byte)
	defer copyBuffers.Put(buffer)
	if _, err := io.CopyBuffer(checksum, r.Body, buffer[:]); err != nil {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.WriteHeader(s.record(newDelivery(r.Header, checksum.Sum32())))
}

// HandleWorkerCall is the Async handler of a worker that acts as this subscriber.
func (s *Subscriber) HandleWorkerCall(call dialin.Call) (status int) {
	return s.record(Delivery{
		Stream:    call.StreamName,
		Sequence:  MessageSequence(call.MessageID),
		ElementID: call.ElementID,
		Checksum:  crc32.ChecksumIEEE(call.Body),
		Status:    http.StatusOK,
		At:        time.Now(),
	})
}

func (s *Subscriber) record(delivery Delivery) (status int) {
	if s.Respond != nil {
		delivery.Status = s.Respond(delivery)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveries = append(s.deliveries, delivery)
	return delivery.Status
}

// Deliveries returns all attempts so far.
func (s *Subscriber) Deliveries() Deliveries {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.deliveries)
}

// TakeDeliveries returns all attempts so far, and forgets them.
func (s *Subscriber) TakeDeliveries() (deliveries Deliveries) {
	s.mu.Lock()
	defer s.mu.Unlock()
	deliveries, s.deliveries = s.deliveries, nil
	return deliveries
}

// RespondWithCallback returns a Respond function that responds with 202, and then reports success in a callback.
// It sends the callbacks to the first edgeCount edges in turn, and repeats each until it gets 200.
func RespondWithCallback(t *testing.T, c *cluster.Cluster, function string, edgeCount int) func(Delivery) int {
	var turn atomic.Int64
	return func(delivery Delivery) int {
		go func() {
			// A lost callback shows as a message that is never acknowledged, or is delivered again.
			_ = cluster.Poll(t.Context(), StreamTimeout, func() error {
				path := "/async-function-callback/" + function + "/" + delivery.ElementID + "/success"
				status, body, err := c.Do(int(turn.Add(1))%edgeCount, http.MethodPost, path, nil, nil)
				return CheckStatus(status, http.StatusOK, body, err)
			})
		}()
		return http.StatusAccepted
	}
}
