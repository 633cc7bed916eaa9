package stored

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Names of the streams in a fixture. See streamAnnotations for their subscribers.
const (
	// streamWithBacklog is public. One subscriber has processed all of its messages, and the other none.
	streamWithBacklog = "orders"
	// streamWithDeadLetters is private and retains one message, so one of its dead letters has outlived its message.
	streamWithDeadLetters = "audit"
)

// storedStream describes the messages that were published to a stream. Their content follows from their numbers.
type storedStream struct {
	Generation string
	Count      int
}

func (s storedStream) messageID(number int) string {
	return fmt.Sprintf("%s_%020d", s.Generation, number)
}

// streamMessage returns a message as a function must receive it, and its body. The second message of a stream is
// stored in parts. Existing fixtures depend on these values.
func streamMessage(stream, function string, number int) (r request, body string) {
	body = fmt.Sprintf("message %d of %s\n", number, stream)
	if number == 2 {
		body = strings.Repeat(body, 2<<20/len(body))
	}
	return request{
		Function: function,
		Method:   http.MethodPost,
		Target:   fmt.Sprint("/new?number=", number),
		Test:     stream,
		Type:     "text/plain",
		Body:     digest(strings.NewReader(body)),
	}, body
}

// deliveryKey returns the key under which fakeFunctions records a stream message.
func deliveryKey(function, messageID string) string { return function + " " + messageID }

func (s *stack) streamClient(stream string) harness.StreamClient {
	return harness.StreamClient{T: s.t, Cluster: s.Cluster, Stream: stream}
}

// storeStreams stores messages, a backlog and dead letters. It skips releases without streams.
func (w fixtureWriter) storeStreams() {
	w.t.Helper()
	if status, _, _ := w.send(http.MethodGet, "/data/streams", "", nil); status != http.StatusOK {
		w.t.Logf("%s has no streams", w.WrittenBy)
		return
	}
	w.Streams = map[string]storedStream{}
	orders, audit := w.streamClient(streamWithBacklog), w.streamClient(streamWithDeadLetters)
	orders.WaitForSubscribers(fnNotReady, fnStoresResult)
	audit.WaitForSubscribers(fnReturns400)
	const backlog = 300 // only the first 100 are calls
	for range backlog {
		w.publishNext(streamWithBacklog)
	}
	orders.WaitForAcknowledged(fnStoresResult, backlog)
	for range 3 {
		w.publishNext(streamWithDeadLetters)
		audit.WaitFor(fnReturns400, "has failed", func(got harness.Subscription) bool { return got.FailedCount == 1 })
		w.DeadLetters++
	}
	for name := range w.Streams {
		for _, route := range []string{"/metadata", "/functions", "/messages?limit=3"} {
			path := "/data/streams/" + name + route
			w.recordResponse(path)
			deleteSnapshots(w.Responses[path])
		}
	}
}

func (w fixtureWriter) publishNext(name string) {
	w.t.Helper()
	stream := w.Streams[name]
	stream.Count++
	r, body := streamMessage(name, "", stream.Count)
	status, _, resp := w.send(r.Method, "/publish-stream/"+name+r.Target, body, storedCall{request: r}.requestHeaders())
	var published struct{ MessageID string }
	_ = json.Unmarshal(resp, &published) // checked below
	stream.Generation, _, _ = strings.Cut(published.MessageID, "_")
	if published.MessageID != stream.messageID(stream.Count) {
		w.t.Fatalf("publishing message %d to %s: %d %s", stream.Count, name, status, resp)
	}
	w.Streams[name] = stream
}

// deleteSnapshots deletes the fields of a response that say when it was read.
func deleteSnapshots(value any) {
	switch value := value.(type) {
	case map[string]any:
		delete(value, "CapturedAt")
		delete(value, "Revision")
		deleteSnapshots(value["Items"])
	case []any:
		for _, item := range value {
			deleteSnapshots(item)
		}
	}
}

// verifyStreamBodies reads the body of every message of the backlog.
func (s *stack) verifyStreamBodies(index fixtureIndex) {
	s.t.Helper()
	stream := index.Streams[streamWithBacklog]
	for number := 1; number <= stream.Count; number++ {
		path := "/data/streams/" + streamWithBacklog + "/messages/" + stream.messageID(number) + "/body"
		_, want := streamMessage(streamWithBacklog, "", number)
		if status, _, body := s.send(http.MethodGet, path, "", nil); string(body) != want {
			s.t.Fatalf("GET %s = %d %.100s, want the body %.100s", path, status, body, want)
		}
	}
}

// verifyStreamDelivery follows verifyDelivery. It checks that the backlog and the redriven dead letters arrive intact,
// that no processed message is repeated, and that the numbering continues.
func (s *stack) verifyStreamDelivery(index fixtureIndex) {
	s.t.Helper()
	if index.Streams == nil {
		return
	}
	processed := index.Streams[streamWithBacklog]
	fixtureWriter{s, &fixtureIndex{Streams: maps.Clone(index.Streams)}}.publishNext(streamWithBacklog)
	for _, function := range []string{fnNotReady, fnStoresResult} {
		s.streamClient(streamWithBacklog).WaitForAcknowledged(function, uint64(processed.Count)+1)
	}
	for number := 1; number <= processed.Count; number++ {
		if got := s.functions.lastRequest(deliveryKey(fnStoresResult, processed.messageID(number))); got != (request{}) {
			s.t.Fatalf("a processed message was delivered again: %+v", got)
		}
	}
	for name, function := range map[string]string{streamWithBacklog: fnNotReady, streamWithDeadLetters: fnReturns400} {
		stream := index.Streams[name]
		s.Eventually(20*time.Second, function+" has every message of "+name, func() error {
			for number := 1; number <= stream.Count; number++ {
				want, _ := streamMessage(name, function, number)
				if got := s.functions.lastRequest(deliveryKey(function, stream.messageID(number))); got != want {
					return fmt.Errorf("got %+v, want %+v", got, want)
				}
			}
			return nil
		})
	}
}
