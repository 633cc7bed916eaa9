package e2e

import (
	"net/http"
	"sync"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// publishMany publishes count messages, which must be a multiple of 10.
func (s streamClient) publishMany(target string, count int) {
	var publishers sync.WaitGroup
	for range 10 {
		publishers.Go(func() {
			for range count / 10 {
				s.publish(target)
			}
		})
	}
	publishers.Wait()
}

func testStreamBacklog(s streamClient) {
	const subscription = "/data/streams/backlog/functions/joiner"
	s.on(plainEdge, asExternal).expect(http.StatusNotFound, "POST /publish-stream/backlog") // it has stayed private
	s.awaitAcknowledged("backlog", "joiner", s.publish("/publish-stream/backlog"))
	s.await(http.StatusNoContent, "PUT /pause/joiner")
	// The queue and the other edges may learn of the pause later, and deliver for as long as there is a replica.
	s.await(http.StatusOK, "GET /explain/joiner", `"Wanted":0,"Ready":0,"Starting":0,"Draining":0`)
	harness.WaitForReadyEverywhere(s.t, s.cluster, "joiner", 0)
	s.publishMany("/publish-stream/backlog", 120)
	middle := s.publish("/publish-stream/backlog")
	s.publishMany("/publish-stream/backlog", 280)
	s.await(http.StatusOK, "GET /explain/joiner", `"Queued":401`)

	for _, method := range []string{"GET ", "GET ", "POST "} {
		s.expect(http.StatusOK, method+subscription+"/replay?from="+middle, `"Lag":281,`, `"DroppedCount":120,`)
	}
	s.expect(http.StatusOK, "DELETE /async-calls?function=joiner&state=waiting", `"Cancelled":0}`)
	s.expect(http.StatusOK, "DELETE /async-calls?function=joiner&limit=130", `"Cancelled":130}`)
	s.expect(http.StatusOK, "GET "+subscription, `"Lag":151,`, `"AcknowledgedThrough":251,`)
	s.expect(http.StatusOK, "DELETE /async-calls?function=joiner", `"Cancelled":151}`)
	s.expect(http.StatusOK, "GET "+subscription, `"Lag":0,`, `"RetentionGapCount":0,`)
}

func testFullStreamWindow(s streamClient) {
	s.publishMany("/publish-stream/window?retrying=500", 1020)
	s.await(http.StatusOK, "GET /explain/retrying", "window of stream window is full", "1000 wait for a retry", "next 20")
	s.expect(http.StatusOK, "DELETE /async-calls?function=retrying", `"Cancelled":1020}`)
}
