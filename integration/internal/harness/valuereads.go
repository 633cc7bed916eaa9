package harness

import (
	"net/http"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// ReadValuesAtOnce reads values of /data/sets concurrently, so that the edge sends them to the queue in batches. It
// adds the reads to values, and returns how many were not refused with 503.
func (d DataClient) ReadValuesAtOnce(values *history.Values, ids []string) (servedCount int) {
	responses := make([]DataResponse, len(ids))
	var readers sync.WaitGroup
	for i, id := range ids {
		readers.Go(func() {
			startedAt := time.Now()
			responses[i] = d.Do("GET sets/"+id, "")
			read := history.Access{
				Verb:   history.Get,
				Status: responses[i].Status,
				ETag:   responses[i].ETag(),
			}
			if read.Status == http.StatusOK {
				read.Value = responses[i].Body
			}
			if read.Status == http.StatusOK || read.Status == http.StatusNotFound {
				values.Add(id, read, startedAt)
			}
		})
	}
	readers.Wait()
	for i, response := range responses {
		switch response.Status {
		case http.StatusOK, http.StatusNotFound:
			servedCount++
		case http.StatusServiceUnavailable:
		default:
			d.T.Errorf("GET sets/%s = %v, want 200, 404 or 503", ids[i], response)
		}
	}
	return servedCount
}
