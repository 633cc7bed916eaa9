package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	streamfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
)

const leaderOnlyHelp = " Reported only by the queue's leader."

func newStreamDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+leaderOnlyHelp, []string{"stream"}, nil)
}

func newSubscriptionDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+leaderOnlyHelp, []string{"stream", "function"}, nil)
}

var (
	streamPublished = newStreamDesc("slimfaas_stream_published_total", "Messages published to the stream.")
	streamMessages  = newStreamDesc("slimfaas_stream_messages", "Messages that the stream retains.")
	streamBytes     = newStreamDesc("slimfaas_stream_bytes", "Bytes counted against the QUEUE_STREAM_BYTES quota.")
	streamLost      = newStreamDesc("slimfaas_stream_lost_total",
		"Unprocessed messages that subscribers have lost, including the backlog of a missing function whose "+
			"subscription has ended.")

	subscriptionLag = newSubscriptionDesc("slimfaas_stream_lag",
		"Retained messages that the subscriber has not acknowledged.")
	subscriptionFailed = newSubscriptionDesc("slimfaas_stream_failed",
		"Retained messages that failed permanently for the subscriber.")
	subscriptionExpired = newSubscriptionDesc("slimfaas_stream_expired_total",
		"Messages that left the stream before the subscriber had processed them.")
	subscriptionLastExpired = newSubscriptionDesc("slimfaas_stream_last_expired_timestamp_seconds",
		"Unix time at which a message last left the stream before the subscriber had processed it, or 0 if none has.")

	streamDescs = []*prometheus.Desc{
		streamPublished, streamMessages, streamBytes, streamLost, subscriptionLag, subscriptionFailed,
		subscriptionExpired, subscriptionLastExpired,
	}
)

// streamSnapshot is a copy of the state of one stream.
type streamSnapshot struct {
	streamfsm.Info
	subscriptions []streamfsm.Subscription
}

func snapshotStreams(m *fsm.Machine) (snapshots []streamSnapshot) {
	state := fsm.StateOf[*streamfsm.State](m)
	if state == nil {
		return nil
	}
	for _, stream := range state.Streams() {
		snapshots = append(snapshots, streamSnapshot{stream.Info(), stream.Subscriptions()})
	}
	return snapshots
}

// collectStream sends the metrics of a stream and its subscriptions to out.
func (c Collector) collectStream(out chan<- prometheus.Metric, stream *streamSnapshot) {
	out <- prometheus.MustNewConstMetric(streamPublished, prometheus.CounterValue, float64(stream.Last), stream.Name)
	out <- prometheus.MustNewConstMetric(streamMessages, prometheus.GaugeValue, float64(stream.Count), stream.Name)
	out <- prometheus.MustNewConstMetric(streamBytes, prometheus.GaugeValue, float64(stream.Bytes), stream.Name)
	out <- prometheus.MustNewConstMetric(streamLost, prometheus.CounterValue, float64(stream.Expired), stream.Name)
	isTaken := make(map[string]bool, len(stream.subscriptions))
	for i := range stream.subscriptions {
		s := &stream.subscriptions[i]
		name := c.sources.Names.PublicName(s.Function)
		for isTaken[name] { // see usePublicNames
			name += "@"
		}
		isTaken[name] = true
		send := func(d *prometheus.Desc, valueType prometheus.ValueType, value float64) {
			out <- prometheus.MustNewConstMetric(d, valueType, value, stream.Name, name)
		}
		send(subscriptionLag, prometheus.GaugeValue, float64(s.Lag))
		send(subscriptionFailed, prometheus.GaugeValue, float64(s.Failed))
		send(subscriptionExpired, prometheus.CounterValue, float64(s.RetentionGapCount))
		send(subscriptionLastExpired, prometheus.GaugeValue, float64(s.LastGapUnixMs)/1000)
	}
}

// countReadyMessages returns how many messages follow each subscriber's queued calls, by its public name.
func (c Collector) countReadyMessages(m *fsm.Machine) map[string]uint64 {
	counts := map[string]uint64{}
	for storedName, overflow := range fsm.StateOf[*streamfsm.State](m).Overflows() {
		counts[c.sources.Names.PublicName(storedName)] += overflow.Ready
	}
	return counts
}
