package harness

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/http"
	"regexp"
	"sync"
	"sync/atomic"
	"time"
)

// StreamLoad publishes distinct messages in the background, and remembers what the publishers were told. A body is
// a number of four bytes, so its CRC-32 identifies it.
type StreamLoad struct {
	client     StreamClient
	stopped    atomic.Bool
	publishers sync.WaitGroup

	mu                 sync.Mutex // guards the fields below
	checksumBySequence map[uint64]uint32
	rejectedChecksums  map[uint32]bool
	latestAccepted     uint64
}

// StartLoad starts publishers that are spread over the first edgeCount edges. Each pauses after every request.
func (s StreamClient) StartLoad(publishers, edgeCount int, pause time.Duration) *StreamLoad {
	l := &StreamLoad{client: s, checksumBySequence: map[uint64]uint32{}, rejectedChecksums: map[uint32]bool{}}
	var lastNumber atomic.Uint32
	for range publishers {
		l.publishers.Go(func() {
			for ; !l.stopped.Load(); Sleep(pause) {
				number := lastNumber.Add(1)
				l.publish(int(number)%edgeCount, encodeAsASCII(number))
			}
		})
	}
	s.T.Cleanup(l.Stop)
	return l
}

// encodeAsASCII encodes the low 28 bits of number in four bytes that survive the recorder's JSON.
func encodeAsASCII(number uint32) []byte {
	return binary.BigEndian.AppendUint32(nil, number&0x7f|number<<1&0x7f00|number<<2&0x7f0000|number<<3&0x7f000000)
}

func (l *StreamLoad) publish(edgeIndex int, body []byte) {
	path := "/publish-stream/" + l.client.Stream
	status, respBody, err := l.client.Cluster.Do(edgeIndex, http.MethodPost, path, nil, body)
	sequence := MessageSequence(parsePublished(status, respBody))
	l.mu.Lock()
	defer l.mu.Unlock()
	_, isTaken := l.checksumBySequence[sequence]
	switch {
	case isTaken:
		l.client.T.Errorf("two publishers were given message number %d", sequence)
	case sequence > 0:
		l.checksumBySequence[sequence] = crc32.ChecksumIEEE(body)
		l.latestAccepted = max(l.latestAccepted, sequence)
	case hadNoEffect(status, respBody):
		l.rejectedChecksums[crc32.ChecksumIEEE(body)] = true
	case err == nil && status < http.StatusInternalServerError:
		l.client.T.Errorf("POST %s: %d %.300s", path, status, respBody)
		l.stopped.Store(true)
	}
}

// LatestAccepted returns the highest sequence number that a publisher has been given so far.
func (l *StreamLoad) LatestAccepted() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latestAccepted
}

// AcceptedCount returns the number of 202 responses so far.
func (l *StreamLoad) AcceptedCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.checksumBySequence)
}

// WaitForMore waits until count further messages have been accepted.
func (l *StreamLoad) WaitForMore(count int) {
	l.client.T.Helper()
	want := l.AcceptedCount() + count
	l.client.Cluster.Eventually(StreamTimeout, fmt.Sprint(want, " messages are accepted"), func() error {
		if got := l.AcceptedCount(); got < want {
			return fmt.Errorf("%d are", got)
		}
		return nil
	})
}

// Stop waits until the publishers have finished their current requests.
func (l *StreamLoad) Stop() {
	l.stopped.Store(true)
	l.publishers.Wait()
}

var streamElementID = regexp.MustCompile(`^stream_[0-9a-f]{32}$`)

// CheckContent checks the attempts of one subscription against what the publishers were told. An accepted message
// has its publisher's body, no message is stored twice or despite a rejection, and each message has its own
// element ID on all attempts.
func (l *StreamLoad) CheckContent(function string, deliveries Deliveries) {
	t := l.client.T
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	firstBySequence, sequenceByChecksum, sequenceByID := map[uint64]Delivery{}, map[uint32]uint64{}, map[string]uint64{}
	for _, d := range deliveries {
		if _, isSeen := firstBySequence[d.Sequence]; !isSeen {
			firstBySequence[d.Sequence] = d
		}
		publishedChecksum, isAccepted := l.checksumBySequence[d.Sequence]
		var problem string
		switch {
		case d.Stream != l.client.Stream || d.Sequence == 0 || !streamElementID.MatchString(d.ElementID):
			problem = "has invalid stream headers"
		case isAccepted && d.Checksum != publishedChecksum:
			problem = "has another body than was published"
		case l.rejectedChecksums[d.Checksum]:
			problem = "was stored although its publisher was told that it was not"
		case sequenceByChecksum[d.Checksum] != 0 && sequenceByChecksum[d.Checksum] != d.Sequence:
			problem = fmt.Sprint("was also stored as message ", sequenceByChecksum[d.Checksum])
		case d.ElementID != firstBySequence[d.Sequence].ElementID:
			problem = "earlier had the element ID " + firstBySequence[d.Sequence].ElementID
		case sequenceByID[d.ElementID] != 0 && sequenceByID[d.ElementID] != d.Sequence:
			problem = fmt.Sprint("has the element ID of message ", sequenceByID[d.ElementID])
		}
		if problem != "" {
			t.Errorf("%s got a message that %s: %+v", function, problem, d)
			return
		}
		sequenceByChecksum[d.Checksum] = d.Sequence
		sequenceByID[d.ElementID] = d.Sequence
	}
}
