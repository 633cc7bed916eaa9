// Package triggers scrapes the metrics that functions' scaling triggers use, and evaluates the triggers'
// PromQL queries with the Prometheus engine.
//
// It runs only on the leading scaler, independently of the reconcile loop, and keeps its samples in memory.
// For each trigger it gives package decide a reading: a value, or the reason why there is none.
//
// Users copy queries from their dashboards, and expect the values that Prometheus gives. Three rewrites preserve the
// results of SlimFaas for .NET: a range includes its start time, the operands of + - * / are summed first, and a result
// with several series is reduced to one number (see compileQuery).
//
// The price of the engine is a larger scaler. An implementation of our own would need 70 functions, and metricsql is a
// different dialect. Querying a Prometheus server would force users to run one, and its outages would become ours.
package triggers

import (
	"context"
	"hash/fnv"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// defaultInterval is the scrape interval of a function that sets none.
	defaultInterval = 5 * time.Second
	// lookbackIntervals is for how many scrape intervals a sample stays valid and an unresponsive replica
	// keeps its series.
	lookbackIntervals = 3
	// tickInterval is how often Run checks which functions are due.
	tickInterval = 250 * time.Millisecond
	// queryCostFactor limits the CPU that expensive queries use to a twentieth: a function's next refresh
	// waits at least this many times as long as its queries took.
	queryCostFactor = 20
	// maxConcurrentFunctions limits how many functions are scraped at once. After an election all are due,
	// and thousands of simultaneous connections would time out on a busy machine.
	maxConcurrentFunctions = 32
	// slowScrapeThreshold is the scrape time above which a function uses slowScrapeSlots, so that it does not
	// delay the others.
	slowScrapeThreshold = time.Second
)

// BuiltinMetrics holds the metrics of a function that need no scrape.
type BuiltinMetrics struct {
	QueuedCalls, RunningCalls, DelayedCalls     uint64 // async calls: due, in progress, and waiting for a retry
	SyncCallsStarted, AsyncAndEventCallsStarted uint64 // cumulative, like the call seconds
	SyncCallSeconds, AsyncAndEventCallSeconds   float64
}

// Options configures Triggers. All fields are required except ReplicasAreLocal.
type Options struct {
	Workloads      *workload.Set
	BuiltinMetrics func(function string) BuiltinMetrics
	// OnReadingsChanged is called when readings have changed, at most four times a second. It must not block.
	OnReadingsChanged func()
	// ReplicasAreLocal is true if replicas are processes on this machine, each with its own port.
	ReplicasAreLocal bool
}

// Triggers evaluates the triggers of all functions. It is safe for concurrent use.
type Triggers struct {
	Options
	client, h2cClient *http.Client
	totalStoredPoints atomic.Int64
	readingsChanged   atomic.Bool   // since OnReadingsChanged was last called
	querySlots        chan struct{} // semaphore for queries; leaves half of the CPUs for wakes
	// fastScrapeSlots and slowScrapeSlots are semaphores that limit how many functions are scraped at once.
	fastScrapeSlots, slowScrapeSlots chan struct{}

	mu            sync.Mutex
	lastWorkloads *workload.Snapshot
	functions     map[string]*trackedFunction
}

// New returns a Triggers without any samples. Call Run to start scraping.
func New(options Options) *Triggers {
	return &Triggers{
		Options:         options,
		client:          newClient(options.ReplicasAreLocal),
		h2cClient:       newH2CClient(options.ReplicasAreLocal),
		functions:       map[string]*trackedFunction{},
		querySlots:      make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		fastScrapeSlots: make(chan struct{}, maxConcurrentFunctions),
		slowScrapeSlots: make(chan struct{}, maxConcurrentFunctions),
	}
}

// trackedFunction is the state of a function whose triggers are being evaluated.
type trackedFunction struct {
	function          *workload.Function
	nextRefreshAt     time.Time
	isRefreshing      bool
	metrics           *functionMetrics // owned by refreshFunction while isRefreshing
	lastScrapeWasSlow bool             // also owned by refreshFunction
	readings          []scale.TriggerReading
	readingsExpireAt  time.Time
	sourceWarnings    []string        // never changed in place
	snapshot          metricsSnapshot // as of the last refresh
}

// Run scrapes metrics and evaluates triggers until ctx is done, and then discards all state.
func (t *Triggers) Run(ctx context.Context) {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	workloadsChanged := notify.NewSignal()
	t.Workloads.NotifyOnChange(workloadsChanged)
	defer t.Workloads.StopNotify(workloadsChanged)
	var refreshes sync.WaitGroup
	defer func() {
		refreshes.Wait()
		t.client.CloseIdleConnections()
		t.h2cClient.CloseIdleConnections()
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, f := range t.functions {
			f.metrics.clear()
		}
		t.lastWorkloads = nil
		t.functions = map[string]*trackedFunction{}
	}()
	for {
		due, obsolete := t.takeDueFunctions(time.Now())
		for _, f := range due {
			refreshes.Go(func() { t.refreshFunction(ctx, f) })
		}
		for _, m := range obsolete { // outside the lock, because a query may be reading them
			m.clear()
		}
		idle := t.isIdle() // check first: a refresh sets readingsChanged before it removes its function
		if t.readingsChanged.Swap(false) || len(obsolete) > 0 {
			t.OnReadingsChanged()
		}
		if idle {
			select {
			case <-ctx.Done():
			case <-workloadsChanged:
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

func (t *Triggers) isIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.functions) == 0
}

// takeDueFunctions returns the functions that are due for a refresh and marks them as refreshing. It also
// returns the metrics of functions that are no longer tracked.
func (t *Triggers) takeDueFunctions(now time.Time) (due []*trackedFunction, obsolete []*functionMetrics) {
	workloads := t.Workloads.Snapshot()
	t.mu.Lock()
	defer t.mu.Unlock()
	if workloads != t.lastWorkloads {
		obsolete = t.applyWorkloads(workloads)
	}
	for _, f := range t.functions {
		if f.isRefreshing || now.Before(f.nextRefreshAt) {
			continue
		}
		f.isRefreshing = true
		due = append(due, f)
	}
	return due, obsolete
}

// applyWorkloads updates the tracked functions from a new snapshot of the workloads, and returns the metrics
// of those it removed.
func (t *Triggers) applyWorkloads(workloads *workload.Snapshot) (obsolete []*functionMetrics) {
	t.lastWorkloads = workloads
	for name, fn := range workloads.Functions {
		if !needsTriggers(fn) {
			continue
		}
		f := t.functions[name]
		if f == nil {
			f = &trackedFunction{metrics: newFunctionMetrics(&t.totalStoredPoints)}
			t.functions[name] = f
		}
		f.function = fn
	}
	for name, f := range t.functions {
		if fn := workloads.Functions[name]; (fn == nil || !needsTriggers(fn)) && !f.isRefreshing {
			obsolete = append(obsolete, f.metrics)
			delete(t.functions, name)
		}
	}
	return obsolete
}

// needsTriggers reports whether a function's triggers must be evaluated.
func needsTriggers(f *workload.Function) bool {
	s := f.Spec.Scale
	if s == nil || len(s.Triggers) == 0 || len(f.ConfigErrors) > 0 || f.ExternallyManaged || f.ExternalAutoscaler != "" {
		return false
	}
	return f.DesiredReplicas > 0 || s.ScaleFromZero
}

func scrapeInterval(s *function.Scale) time.Duration {
	if s.ScrapeIntervalMilliseconds != nil {
		return time.Duration(*s.ScrapeIntervalMilliseconds) * time.Millisecond
	}
	return defaultInterval
}

// scrapeOffset returns a fixed offset within interval, derived from a function's name, that spreads scrapes
// over time.
func scrapeOffset(name string, interval time.Duration) time.Duration {
	h := fnv.New32a()
	h.Write([]byte(name))
	return time.Duration(int64(h.Sum32()) % int64(interval))
}

// refreshFunction scrapes one function's metrics and evaluates its triggers.
func (t *Triggers) refreshFunction(ctx context.Context, f *trackedFunction) {
	slots := t.fastScrapeSlots
	if f.lastScrapeWasSlow {
		slots = t.slowScrapeSlots
	}
	if !acquireSlot(ctx, slots) {
		return
	}
	t.mu.Lock()
	fn := f.function
	t.mu.Unlock()
	interval := scrapeInterval(fn.Spec.Scale)
	startedAt := time.Now()
	f.metrics.compileTriggers(fn)
	f.metrics.collectSamples(ctx, startedAt, t, fn)
	f.lastScrapeWasSlow = time.Since(startedAt) > slowScrapeThreshold
	<-slots
	readings, queryTime := t.evaluateInSlot(ctx, f.metrics, startedAt, interval)
	nextRefreshAt := startedAt.Add(max(interval, queryCostFactor*queryTime))
	if f.readings == nil { // spread out functions that were first scraped together
		nextRefreshAt = startedAt.Add(interval/2 + scrapeOffset(fn.Name, interval))
	}
	if ctx.Err() == nil && !t.storeReadings(f, fn.Name, readings, nextRefreshAt,
		nextRefreshAt.Add(lookbackIntervals*interval)) {
		f.metrics.clear()
	}
}

// acquireSlot takes a slot of a semaphore, which the caller releases by receiving. It returns false when ctx
// is done.
func acquireSlot(ctx context.Context, slots chan<- struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// evaluateInSlot waits for a query slot and evaluates one function's triggers. queryTime excludes the wait.
func (t *Triggers) evaluateInSlot(
	ctx context.Context, m *functionMetrics, now time.Time, interval time.Duration,
) (readings []scale.TriggerReading, queryTime time.Duration) {
	if !acquireSlot(ctx, t.querySlots) {
		return nil, 0
	}
	defer func() { <-t.querySlots }()
	startedAt := time.Now()
	readings = m.evaluateTriggers(ctx, now, interval)
	return readings, time.Since(startedAt)
}

// storeReadings stores the result of a refresh. It returns false if the function is no longer tracked.
func (t *Triggers) storeReadings(
	f *trackedFunction, name string, readings []scale.TriggerReading, nextRefreshAt, staleAt time.Time,
) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hadExpired := time.Now().After(f.readingsExpireAt) // Readings has reported them as unknown since then
	if hadExpired || !slices.Equal(f.readings, readings) {
		t.readingsChanged.Store(true)
	}
	f.isRefreshing = false
	f.readings = readings
	f.nextRefreshAt = nextRefreshAt
	f.readingsExpireAt = staleAt
	f.snapshot = f.metrics.snapshot()
	f.sourceWarnings = f.metrics.sourceWarnings(readings)
	if current := t.lastWorkloads.Functions[name]; current != nil && needsTriggers(current) {
		return true
	}
	delete(t.functions, name)
	return false
}

// ScrapeStats returns the scrape statistics of each function.
func (t *Triggers) ScrapeStats() map[string]ScrapeStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	stats := make(map[string]ScrapeStats, len(t.functions))
	for name, f := range t.functions {
		if f.snapshot.scrapeStats.Count > 0 {
			stats[name] = f.snapshot.scrapeStats
		}
	}
	return stats
}

// SourceWarnings says which external sources of a function could not be read at its last refresh.
func (t *Triggers) SourceWarnings(name string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.functions[name]; f != nil {
		return f.sourceWarnings
	}
	return nil
}

// Readings returns the latest values of a function's triggers, in the order they are configured.
func (t *Triggers) Readings(now time.Time, name string, scaling *function.Scale) []scale.TriggerReading {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.functions[name]
	unknownReason := ""
	switch {
	case f == nil || f.readings == nil:
		unknownReason = "its metrics have not been scraped yet"
	case now.After(f.readingsExpireAt):
		unknownReason = "its metrics could not be scraped in time"
	case slices.EqualFunc(f.readings, scaling.Triggers, func(r scale.TriggerReading, trigger function.Trigger) bool {
		return r.Trigger == trigger
	}):
		return f.readings
	default:
		unknownReason = "it has changed and has not been evaluated yet"
	}
	readings := make([]scale.TriggerReading, len(scaling.Triggers))
	for i, trigger := range scaling.Triggers {
		readings[i] = scale.TriggerReading{Trigger: trigger, UnknownReason: unknownReason}
	}
	return readings
}
