package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var (
	dataItems = prometheus.NewDesc("slimfaas_data_items", "Items stored in /data, by table (sets or files).",
		[]string{"table"}, nil)
	dataBytes = prometheus.NewDesc("slimfaas_data_bytes",
		"Total size of the items stored in /data, in bytes, by table (sets or files).",
		[]string{"table"}, nil)
	dataUsedBytes       = newDesc("slimfaas_data_used_bytes", "Bytes counted against the QUEUE_STORE_BYTES quota.")
	dataIdempotencyKeys = newDesc("slimfaas_data_idempotency_keys", "Idempotency keys retained for writes to /data.")
)

// storedDataMetrics returns the metrics of the values and files that users store through the data API, or nil
// if m does not host that state.
func storedDataMetrics(m *fsm.Machine) []prometheus.Metric {
	state := fsm.StateOf[*datafsm.State](m)
	if state == nil {
		return nil
	}
	gauge := func(d *prometheus.Desc, v uint64, labels ...string) prometheus.Metric {
		return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	metrics := []prometheus.Metric{
		gauge(dataUsedBytes, state.UsedBytes()), gauge(dataIdempotencyKeys, state.IdempotencyKeyCount()),
	}
	// The tables are sets (plain values and counters), hashsets and files.
	for dataTable := wire.DataTable_DATA_TABLE_SETS; dataTable <= wire.DataTable_DATA_TABLE_FILES; dataTable++ {
		count, size := state.TableSize(dataTable)
		metrics = append(metrics, gauge(dataItems, count, data.TableName(dataTable)),
			gauge(dataBytes, size, data.TableName(dataTable)))
	}
	return metrics
}
