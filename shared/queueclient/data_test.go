package queueclient

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The leader begins a batch's read barrier when it arrives, so a later read needs a batch of its own.
func TestReadNeverJoinsABatchThatWasSent(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		release := make(chan struct{})
		c.nodes[0].onSubmit = func(_ context.Context, r *wire.SubmitRequest) (*wire.SubmitResponse, error, bool) {
			<-release
			response := respondWithCode(r, wire.Code_CODE_OK)
			for i, op := range r.GetOps() {
				response.Results[i].Data = &wire.DataResponse{Answer: &wire.AskResponse{Body: op.GetReadData().GetId()}}
			}
			return response, nil, true
		}
		client := c.newClient(t)
		client.valueReads.Add(maxUnbatchedReads) // as if other reads were in progress
		for _, id := range []string{"a", "b", "c", "d", "e"} {
			go func() {
				response, err := client.ForwardDataRequest(t.Context(), &wire.DataRequest{
					Method: http.MethodGet,
					Id:     []byte(id),
				})
				if got := string(response.GetAnswer().GetBody()); err != nil || got != id {
					t.Errorf("reading %s = %q, %v, want its own response", id, got, err)
				}
			}()
			testkit.Eventually(t, testkit.Deadline, "the read waits", func() bool {
				synctest.Wait()
				return int(client.valueReads.Load()) == maxUnbatchedReads+int(id[0]-'a')+1
			})
		}
		close(release)
		testkit.Eventually(t, testkit.Deadline, "all reads have returned", func() bool {
			return client.valueReads.Load() == maxUnbatchedReads
		})
		var sizes []int
		c.nodes[0].mu.Lock()
		defer c.nodes[0].mu.Unlock()
		for _, batch := range c.nodes[0].batches {
			sizes = append(sizes, len(batch))
		}
		if want := []int{1, 1, 3}; !slices.Equal(sizes, want) {
			t.Errorf("sizes of the batches = %v, want %v", sizes, want)
		}
	})
}
