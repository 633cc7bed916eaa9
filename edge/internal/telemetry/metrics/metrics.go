// Package metrics exports the edge's Prometheus metrics.
package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/limit/shed"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
)

// gaugeRetention is how long a function keeps its gauges after its last call. By then Prometheus has scraped
// their zeros, and thousands of sleeping functions export no gauges at all.
const gaugeRetention = 5 * time.Minute

// Bus is the part of *busclient.Bus that has metrics.
type Bus interface {
	Connected() bool
	// Overruns returns how often messages were dropped because this edge consumed them too slowly.
	Overruns() uint64
}

// Deliverer is the part of *async.Deliverer that has metrics.
type Deliverer interface {
	// State describes the edge's session with the queue.
	State() async.State
}

// Server is the part of *httpserver.Server that has metrics.
type Server interface {
	// Conns returns the open connections, and how many the server has closed to enforce its limit.
	Conns() (open int, evicted uint64)
}

// EventLoops is the part of *eventloop.Loops that has metrics.
type EventLoops interface {
	// CompletedCalls returns the number of sync calls that the event loops have served, bypassing net/http.
	CompletedCalls() uint64
}

// EventPublisher is the part of *events.Publisher that has metrics.
type EventPublisher interface {
	// EventCounts returns the number of published events by outcome.
	EventCounts() (delivered, failed, noRecipients uint64)
	// SkippedCount returns how often an event was kept from a subscriber's private path.
	SkippedCount() uint64
	// DelegationCounts counts, by outcome, how often this edge asked another edge to deliver a large
	// event to some of the subscribers. After a timeout, this edge makes those deliveries itself.
	DelegationCounts() (completed, declined, timedOut uint64)
}

// Collector reads the edge's counters at scrape time. Function labels come from the function table, never
// from a caller's input.
type Collector struct {
	Functions      *replica.Set
	Requests       *counters.Requests    // counts the completed requests
	UploadBudget   *storedrequest.Budget // counts the bodies over 1 MiB that are being received
	LoadShedder    *shed.Shedder         // nil if load shedding is off
	Bus            Bus
	Deliverer      Deliverer
	PublicServer   Server
	EventLoops     EventLoops
	EventPublisher EventPublisher
}

var _ prometheus.Collector = (*Collector)(nil)

var (
	inFlightDesc = newDesc("slimfaas_edge_in_flight", "Sync calls in flight on this edge.", "function")
	pendingDesc  = newDesc("slimfaas_edge_parked", "Requests waiting for a replica on this edge.", "function")
	streamsDesc  = newDesc("slimfaas_edge_streams", "Sync calls whose response has started and is still streaming.",
		"function")
	deliveriesDesc = newDesc("slimfaas_edge_deliveries", "Async attempts and event deliveries in flight on this edge.",
		"function")
	tableEpochDesc = newDesc("slimfaas_edge_table_epoch",
		"Epoch of the newest function table record that this edge has applied.")
	functionsDesc    = newDesc("slimfaas_edge_functions", "Functions in this edge's function table.")
	busConnectedDesc = newDesc("slimfaas_edge_bus_connected",
		"1 if this edge is connected to the message bus, otherwise 0.")
	queueSessionDesc = newDesc("slimfaas_edge_session", "ID of this edge's queue session, or 0 if it has none.")
	attemptsHeldDesc = newDesc("slimfaas_edge_tries_held", "Async attempts currently assigned to this edge.")
	largeUploadsDesc = newDesc("slimfaas_edge_uploads",
		"Uploads of async call bodies over 1 MiB in progress on this edge.")
	connsDesc = newDesc("slimfaas_edge_connections",
		"Open connections on the public port, excluding upgraded connections.")
	rejectedConnsDesc = prometheus.NewDesc("slimfaas_edge_connections_turned_away_total",
		"Connections on the public port that were closed to stay within EDGE_MAX_CONNECTIONS.", nil, nil)
	eventLoopCallsDesc = prometheus.NewDesc("slimfaas_edge_event_loop_calls_total",
		"Sync calls served entirely by the event loop (EDGE_EVENT_LOOP).", nil, nil)
	shedRequestsDesc = prometheus.NewDesc("slimfaas_edge_overload_refused_total",
		"Requests rejected by CPU load shedding (EDGE_RATE_LIMIT).", nil, nil)
	replicasAvoidedDesc = prometheus.NewDesc("slimfaas_edge_replica_suspicions_total",
		"Times a replica was ejected from load balancing after failed connections or consecutive failed calls.",
		nil, nil)
	delegatedEventsDesc = prometheus.NewDesc("slimfaas_edge_event_shares_total",
		"Parts of an event fan-out offered to other edges, by outcome: helped (the other edge delivered it), not_taken (it "+
			"did not accept) or silent (it stopped reporting).", []string{"outcome"}, nil)
	skippedSubscribersDesc = prometheus.NewDesc("slimfaas_edge_event_subscribers_skipped_total",
		"Subscribers that did not get an external publisher's event, because of a Private rule for its path, "+
			"SlimFaas/RequireKey or SlimFaas/Host.", nil, nil)
	eventsDesc = prometheus.NewDesc("slimfaas_edge_events_total",
		"Events published on this edge, by outcome: delivered, failed (on at least one replica) or unheard (no replica was "+
			"ready).",
		[]string{"outcome"}, nil)
	busOverrunsDesc = prometheus.NewDesc("slimfaas_edge_bus_overruns_total",
		"Times that bus messages were dropped because this edge consumed them too slowly.", nil, nil)
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		inFlightDesc, pendingDesc, streamsDesc, deliveriesDesc, tableEpochDesc, functionsDesc, busConnectedDesc,
		queueSessionDesc,
		attemptsHeldDesc, largeUploadsDesc, connsDesc, rejectedConnsDesc, eventLoopCallsDesc, skippedSubscribersDesc,
		shedRequestsDesc, replicasAvoidedDesc, delegatedEventsDesc, eventsDesc, busOverrunsDesc, callsDesc, callSecondsDesc,
		requestsDesc,
		requestSecondsDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	sendGauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	functions := c.Functions.All()
	for _, f := range functions {
		if f.Load().ActiveWithin(gaugeRetention) {
			counts := f.Load().Counts()
			sendGauge(inFlightDesc, float64(counts.SyncCalls), f.Name())
			sendGauge(pendingDesc, float64(counts.Pending), f.Name())
			sendGauge(streamsDesc, float64(counts.Streams), f.Name())
			sendGauge(deliveriesDesc, float64(counts.Deliveries), f.Name())
		}
		collectCalls(ch, f)
	}
	collectRequests(ch, c.Requests)
	sendGauge(functionsDesc, float64(len(functions)))
	// The epoch increases whenever another scaler becomes the leader.
	sendGauge(tableEpochDesc, float64(c.Functions.Epoch()))
	busConnected := 0.0
	if c.Bus.Connected() {
		busConnected = 1
	}
	sendGauge(busConnectedDesc, busConnected)
	delivery := c.Deliverer.State()
	sendGauge(queueSessionDesc, float64(delivery.Session))
	sendGauge(attemptsHeldDesc, float64(delivery.HeldAttempts))
	sendGauge(largeUploadsDesc, float64(c.UploadBudget.InFlight()))
	open, rejected := c.PublicServer.Conns()
	sendGauge(connsDesc, float64(open))
	ch <- prometheus.MustNewConstMetric(rejectedConnsDesc, prometheus.CounterValue, float64(rejected))
	ch <- prometheus.MustNewConstMetric(eventLoopCallsDesc, prometheus.CounterValue,
		float64(c.EventLoops.CompletedCalls()))
	ch <- prometheus.MustNewConstMetric(shedRequestsDesc, prometheus.CounterValue, float64(c.LoadShedder.RejectedCount()))
	ch <- prometheus.MustNewConstMetric(replicasAvoidedDesc, prometheus.CounterValue,
		float64(c.Functions.TimesReplicasAvoided()))
	deliveredByPeer, declined, timedOut := c.EventPublisher.DelegationCounts()
	for outcome, n := range map[string]uint64{"helped": deliveredByPeer, "not_taken": declined, "silent": timedOut} {
		ch <- prometheus.MustNewConstMetric(delegatedEventsDesc, prometheus.CounterValue, float64(n), outcome)
	}
	ch <- prometheus.MustNewConstMetric(skippedSubscribersDesc, prometheus.CounterValue,
		float64(c.EventPublisher.SkippedCount()))
	delivered, failed, withoutSubscriber := c.EventPublisher.EventCounts()
	for outcome, n := range map[string]uint64{"delivered": delivered, "failed": failed, "unheard": withoutSubscriber} {
		ch <- prometheus.MustNewConstMetric(eventsDesc, prometheus.CounterValue, float64(n), outcome)
	}
	ch <- prometheus.MustNewConstMetric(busOverrunsDesc, prometheus.CounterValue, float64(c.Bus.Overruns()))
}
