package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"
)

// Info is the part of the response to GET /cluster that tests use. Queue is the Raft status of the queue
// nodes. Scaler names the elected scaler, whose Epoch increases when the leadership changes.
type Info struct {
	Queue struct {
		Leader       string
		Term         uint64
		AppliedIndex uint64
		Members      []struct{ Name string }
	}
	Scaler struct {
		Leader string
		Epoch  uint64
	}
	Edges []struct{ Name string }
}

// Info fetches /cluster from an edge.
func (c *Cluster) Info(edgeIndex int) (Info, error) {
	var info Info
	status, body, err := c.Get(edgeIndex, "/cluster")
	if err != nil {
		return info, err
	}
	if status != 200 {
		return info, fmt.Errorf("GET /cluster: %d %s", status, body)
	}
	return info, json.Unmarshal(body, &info)
}

// QueueLeader waits until the given edge names a Raft leader among the queue nodes and that node is running.
// It returns the node's name.
func (c *Cluster) QueueLeader(edgeIndex int) string {
	c.t.Helper()
	var leader string
	c.Eventually(15*time.Second, "a queue leader", func() error {
		info, err := c.Info(edgeIndex)
		if err == nil && (info.Queue.Leader == "" || c.PID(info.Queue.Leader) == 0) {
			err = fmt.Errorf("leader %q", info.Queue.Leader)
		}
		leader = info.Queue.Leader
		return err
	})
	return leader
}

// ScalerLeader waits until the given edge reports a leading scaler that is running, and returns the scaler's
// name.
func (c *Cluster) ScalerLeader(edgeIndex int) string {
	c.t.Helper()
	var leader string
	c.Eventually(20*time.Second, "a scaler leader", func() error {
		info, err := c.Info(edgeIndex)
		if err == nil && (info.Scaler.Leader == "" || c.PID(info.Scaler.Leader) == 0) {
			err = fmt.Errorf("leader %q", info.Scaler.Leader)
		}
		leader = info.Scaler.Leader
		return err
	})
	return leader
}

// Get sends a GET request to an edge and returns the response's status and body.
func (c *Cluster) Get(edgeIndex int, path string) (int, []byte, error) {
	return c.Do(edgeIndex, http.MethodGet, path, nil, nil)
}

// Do sends a request to an edge and returns the response's status and body.
func (c *Cluster) Do(edgeIndex int, method, path string, header http.Header, body []byte) (int, []byte, error) {
	status, _, respBody, err := c.Send(edgeIndex, method, path, header, body)
	return status, respBody, err
}

// Send is like Do but also returns the response header.
func (c *Cluster) Send(
	edgeIndex int, method, path string, header http.Header, body []byte,
) (int, http.Header, []byte, error) {
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.URL(edgeIndex)+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, nil, err
	}
	maps.Copy(req.Header, header)
	res, err := Client.Do(req)
	if err != nil {
		return 0, nil, nil, err
	}
	defer res.Body.Close()
	respBody, err := io.ReadAll(res.Body)
	return res.StatusCode, res.Header, respBody, err
}
