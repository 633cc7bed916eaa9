package app

import (
	"bytes"
	"net/http"
	"testing"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

func withDataStore(config *Config) { config.StoreBytes = 1 << 20 }

func readValueOp(id string) *wire.Op {
	return &wire.Op{Op: &wire.Op_ReadData{ReadData: &wire.DataRequest{
		Method: http.MethodGet,
		Table:  wire.DataTable_DATA_TABLE_SETS,
		Id:     []byte(id),
	}}}
}

func (c *cluster) writeValue(client wireconnect.QueueServiceClient, id string, value []byte) {
	c.t.Helper()
	write := &wire.Op{Op: &wire.Op_WriteData{WriteData: &wire.DataRequest{
		Method: http.MethodPost,
		Table:  wire.DataTable_DATA_TABLE_SETS,
		Id:     []byte(id),
		Body:   value,
	}}}
	c.eventually("the value is written", func() bool { return c.submit(client, write)[0].GetCode() == wire.Code_CODE_OK })
}

func TestBatchReadsOnlySmallValues(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, withDataStore)
		client := c.clientAs("edge", c.waitForLeader())
		largest := bytes.Repeat([]byte("x"), wire.MaxBatchedValueBytes)
		c.writeValue(client, "largest", largest)
		c.writeValue(client, "large", append(largest, 'x'))
		longPoll := readValueOp("missing")
		longPoll.GetReadData().WaitMs = 1000

		results := c.submit(client, readValueOp("large"), longPoll, readValueOp("missing"), readValueOp("largest"))
		if results[0].GetData() != nil || results[1].GetData() != nil {
			t.Errorf("a large value and a long poll got %v, want results without data", results[:2])
		}
		if got := results[2].GetData().GetAnswer().GetStatus(); got != http.StatusNotFound {
			t.Errorf("status of a missing value = %d, want 404", got)
		}
		if got := results[3].GetData().GetAnswer().GetBody(); !bytes.Equal(got, largest) {
			t.Errorf("the value has %d bytes, want the %d that were written", len(got), len(largest))
		}

		var reads []*wire.Op
		for range 100 {
			reads = append(reads, readValueOp("largest"))
		}
		responseBytes := 0
		for _, result := range c.submit(client, reads...) {
			responseBytes += len(result.GetData().GetAnswer().GetBody())
		}
		if responseBytes != wire.MaxBatchBytes {
			t.Errorf("a batch of 100 values returned %d bytes, want %d", responseBytes, wire.MaxBatchBytes)
		}
	})
}

func TestBatchIsNotReadWithoutAMajority(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, withDataStore)
		leader := c.waitForLeader()
		client := c.clientAs("edge", leader)
		c.writeValue(client, "a", []byte("x"))
		for _, node := range c.nodes {
			if node != leader {
				c.stopNode(node)
			}
		}
		response, err := client.Submit(t.Context(), connect.NewRequest(&wire.SubmitRequest{
			Ops: []*wire.Op{readValueOp("a"), readValueOp("a")},
		}))
		if err == nil {
			t.Errorf("a leader without followers responded with %v, want an error", response.Msg)
		}
	})
}
