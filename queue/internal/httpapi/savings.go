package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// getSavings serves GET /savings: the resources that scaling to zero has saved.
func (r request) getSavings(ctx context.Context) (any, error) {
	var summaries []statsfsm.SleepSummary
	var systemUsage *wire.StatsUse
	// Week is the default for a request without a range parameter.
	query, err := r.readStats(ctx, statsfsm.Week, func(s *statsfsm.State, query statsQuery) {
		summaries, systemUsage = s.SleepSummaries(query.function, query.timeRange, query.nowUnixMs), s.SystemResourceUsage()
	})
	if err != nil {
		return nil, err
	}
	// The total parameter asks for the total only, without the breakdown by function and namespace.
	return computeSavings(query, summaries, systemUsage, !r.query.Has("total")), nil
}

// computeSavings totals the savings of the functions in summaries and, if withBreakdown is set, also lists
// them by function and by namespace. systemUsage is the CPU and memory of SlimFaas itself, and is returned as
// Savings.Own. All averages use the same period, the time in which at least one of the functions existed, so
// that the breakdown adds up to the total.
func computeSavings(
	query statsQuery, summaries []statsfsm.SleepSummary, systemUsage *wire.StatsUse, withBreakdown bool,
) stats.Savings {
	slices.SortFunc(summaries, func(a, b statsfsm.SleepSummary) int { return cmp.Compare(a.Name, b.Name) })
	startUnixMs, observedMs := observedSpan(summaries)
	s := stats.Savings{
		Period:     query.period(cmp.Or(startUnixMs, query.nowUnixMs)),
		Total:      averageSaving(summaries, observedMs),
		Own:        resourcesOf(systemUsage),
		Namespaces: []stats.Saving{},
		Functions:  []stats.Saving{},
	}
	// Both texts are for users: Text summarizes the total, and Basis says how the numbers were obtained.
	s.Text, s.Basis = summaryText(s), methodologyText(s, summaries)
	if !withBreakdown {
		return s
	}
	namespaces := map[string][]statsfsm.SleepSummary{}
	for i, f := range summaries {
		saving := averageSaving(summaries[i:i+1], observedMs)
		saving.Name, saving.Namespace = f.Name, f.ReplicaState.GetNamespace()
		s.Functions, namespaces[saving.Namespace] = append(s.Functions, saving), append(namespaces[saving.Namespace], f)
	}
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		saving := averageSaving(namespaces[name], observedMs)
		saving.Name = name
		saving.Namespace = name
		s.Namespaces = append(s.Namespaces, saving)
	}
	return s
}

// observedSpan returns since when, and for how many milliseconds in total, at least one of the functions
// existed.
func observedSpan(summaries []statsfsm.SleepSummary) (startUnixMs, observedMs int64) {
	var spans [][2]int64
	for _, f := range summaries {
		spans = append(spans, f.ObservedIntervals...) // the start and end of each interval in which the function existed
	}
	slices.SortFunc(spans, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	var coveredUntilMs int64
	for _, span := range spans {
		observedMs += max(0, span[1]-max(span[0], coveredUntilMs))
		startUnixMs, coveredUntilMs = cmp.Or(startUnixMs, span[0]), max(coveredUntilMs, span[1])
	}
	return startUnixMs, observedMs
}

// averageSaving returns what the functions saved, averaged over periodMs. The baseline is that each function
// always runs the number of replicas with which it wakes, ReplicasAtStart.
func averageSaving(summaries []statsfsm.SleepSummary, periodMs int64) (s stats.Saving) {
	var existedMs, asleepMs, replicaMs, savedByteMs, savedCoreMs float64
	for i, f := range summaries {
		_, observedMs := observedSpan(summaries[i : i+1])
		replicasAtStart, perReplica := int64(f.ReplicaState.GetReplicasAtStart()), resourcesOf(f.ResourceUsage)
		savedReplicaMs := float64(replicasAtStart*observedMs - f.ReplicaMs)
		existedMs += float64(observedMs)
		asleepMs += float64(max(0, observedMs-f.AwakeMs))
		replicaMs += float64(f.ReplicaMs)
		savedCoreMs += savedReplicaMs * perReplica.Cores
		if !f.ResourceUsage.GetKeepsMemory() { // a replica that sleeps by being paused frees no memory
			savedByteMs += savedReplicaMs * float64(perReplica.Memory)
		}
		s.ReplicasAtStart += replicasAtStart
		s.Source = cmp.Or(s.Source, perReplica.Source)
		if perReplica.Source != "" && perReplica.Source != s.Source {
			s.Source = stats.SourceMixed
		}
		if len(summaries) == 1 {
			s.ReplicaMemory = perReplica.Memory
			s.ReplicaCores = perReplica.Cores
		}
	}
	_, observedMs := observedSpan(summaries)
	s.Seconds = float64(observedMs) / 1000
	s.Asleep = roundedMean(asleepMs, existedMs) // a fraction of the time, from 0 to 1
	// Replicas is the mean number that actually ran, whereas Memory and Cores are the mean amounts saved.
	s.Replicas = roundedMean(replicaMs, float64(periodMs))
	s.Memory, s.Cores = int64(roundedMean(savedByteMs, float64(periodMs))), roundedMean(savedCoreMs, float64(periodMs))
	return s
}

// resourcesOf converts stored CPU and memory usage to its API form. Source is empty if usage is nil
// (unknown).
func resourcesOf(usage *wire.StatsUse) stats.Resources {
	r := stats.Resources{Memory: usage.GetBytes().GetValue(), Cores: float64(usage.GetMicrocores().GetValue()) / 1e6}
	switch {
	case usage.GetRequested(): // the values are Kubernetes resource requests, not measurements
		r.Source = stats.SourceRequests
	case usage != nil:
		r.Source = stats.SourceMeasured
	}
	return r
}

// summaryText describes the total savings in one sentence for the user.
func summaryText(s stats.Savings) string {
	if s.Total.Seconds == 0 {
		return "No statistics have been recorded yet."
	}
	text := fmt.Sprintf("Asleep %s of %s", stats.FormatPercent(s.Total.Asleep), s.Describe())
	if savedText := formatResources(s.Total.Memory, s.Total.Cores); savedText != "" {
		text += "; saved " + savedText + " on average"
	}
	if extraText := formatResources(-s.Total.Memory, -s.Total.Cores); extraText != "" {
		text += "; extra replicas used " + extraText + " on average"
	}
	return text + "."
}

// formatResources describes memory and cores in words, omitting negligible or negative amounts.
func formatResources(memory int64, cores float64) string {
	var parts []string
	if memory >= 1e5 {
		parts = append(parts, stats.FormatBytes(memory)+" of memory")
	}
	switch n := stats.FormatNumber(max(0, cores)); n {
	case "0":
	case "1":
		parts = append(parts, "1 core")
	default:
		parts = append(parts, n+" cores")
	}
	return strings.Join(parts, " and ")
}

// sourceTexts holds, for each value of stats.Resources.Source, the sentence that says where the numbers come
// from.
var sourceTexts = map[string]string{
	stats.SourceMeasured: "Savings are based on the replicas' measured resource usage.",
	stats.SourceRequests: "Savings are based on the replicas' resource requests.",
	stats.SourceMixed:    "Savings are based on measured usage for some functions and resource requests for others.",
	"":                   "The replicas' resource usage is not known yet.",
}

// methodologyText explains to the user how the numbers in s were obtained.
func methodologyText(s stats.Savings, summaries []statsfsm.SleepSummary) string {
	sentences := []string{sourceTexts[s.Total.Source]}
	var unknownUsageCount, pausedCount int
	for _, f := range summaries {
		if f.ResourceUsage == nil {
			unknownUsageCount++
		} else if f.ResourceUsage.GetKeepsMemory() {
			pausedCount++
		}
	}
	if unknownUsageCount < len(summaries) {
		sentences = append(sentences, "The baseline is each function's ReplicasAtStart running all the time.")
	}
	if unknownUsageCount > 0 && unknownUsageCount < len(summaries) {
		sentences = append(sentences,
			fmt.Sprintf("Resource usage is unknown for %d of %d functions.", unknownUsageCount, len(summaries)))
	}
	if pausedCount > 0 {
		sentences = append(sentences, "Paused containers keep their memory, so they save only CPU.")
	}
	if systemUsageText := formatResources(s.Own.Memory, s.Own.Cores); systemUsageText != "" {
		verb := map[string]string{stats.SourceMeasured: "uses", stats.SourceRequests: "requests"}[s.Own.Source]
		sentences = append(sentences, "SlimFaas itself "+verb+" "+systemUsageText+".")
	}
	return strings.Join(sentences, " ")
}
