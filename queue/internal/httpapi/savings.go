package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	statsfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// getSavings serves GET /savings: the resources that scaling to zero has saved.
func (r request) getSavings(ctx context.Context) (any, error) {
	var sleeps []statsfsm.SleepSummary
	var own *wire.StatsUse
	query, err := r.readStats(ctx, statsfsm.Week, func(s *statsfsm.State, query statsQuery) {
		sleeps, own = s.SleepSummaries(query.function, query.window, query.nowUnixMs), s.SystemUse()
	})
	if err != nil {
		return nil, err
	}
	return computeSavings(query, sleeps, own, !r.query.Has("total")), nil
}

// computeSavings totals the savings of the functions in sleeps. own is the resource use of SlimFaas itself.
// All averages are over the time in which any of the functions existed, so that the breakdown adds up to the
// total.
func computeSavings(
	query statsQuery, sleeps []statsfsm.SleepSummary, own *wire.StatsUse, withBreakdown bool,
) stats.Savings {
	slices.SortFunc(sleeps, func(a, b statsfsm.SleepSummary) int { return cmp.Compare(a.Name, b.Name) })
	since, ms := observedSpan(sleeps)
	s := stats.Savings{
		Period: query.period(cmp.Or(since, query.nowUnixMs)), Total: averageSaving(sleeps, ms), Own: resourcesOf(own),
		Namespaces: []stats.Saving{}, Functions: []stats.Saving{},
	}
	s.Text, s.Basis = summaryText(s), basisText(s, sleeps)
	if !withBreakdown {
		return s
	}
	namespaces := map[string][]statsfsm.SleepSummary{}
	for i, f := range sleeps {
		line := averageSaving(sleeps[i:i+1], ms)
		line.Name, line.Namespace = f.Name, f.Level.GetNamespace()
		s.Functions, namespaces[line.Namespace] = append(s.Functions, line), append(namespaces[line.Namespace], f)
	}
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		line := averageSaving(namespaces[name], ms)
		line.Name, line.Namespace = name, name
		s.Namespaces = append(s.Namespaces, line)
	}
	return s
}

// observedSpan returns since when, and for how many milliseconds in total, at least one of the functions
// existed.
func observedSpan(sleeps []statsfsm.SleepSummary) (since, ms int64) {
	var spans [][2]int64
	for _, f := range sleeps {
		spans = append(spans, f.Watched...)
	}
	slices.SortFunc(spans, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	var end int64
	for _, span := range spans {
		ms += max(0, span[1]-max(span[0], end))
		since, end = cmp.Or(since, span[0]), max(end, span[1])
	}
	return since, ms
}

// averageSaving returns what the functions saved compared with running ReplicasAtStart replicas all the time,
// averaged over periodMs.
func averageSaving(sleeps []statsfsm.SleepSummary, periodMs int64) (s stats.Saving) {
	var existed, asleep, replicas, memory, cores float64
	for i, f := range sleeps {
		_, ms := observedSpan(sleeps[i : i+1])
		atStart, perReplica := int64(f.Level.GetReplicasAtStart()), resourcesOf(f.Use)
		savedReplicaMs := float64(atStart*ms - f.ReplicaMs)
		existed += float64(ms)
		asleep += float64(max(0, ms-f.AwakeMs))
		replicas += float64(f.ReplicaMs)
		cores += savedReplicaMs * perReplica.Cores
		if !f.Use.GetKeepsMemory() {
			memory += savedReplicaMs * float64(perReplica.Memory)
		}
		s.ReplicasAtStart += atStart
		s.Source = cmp.Or(s.Source, perReplica.Source)
		if perReplica.Source != "" && perReplica.Source != s.Source {
			s.Source = stats.Mixed
		}
		if len(sleeps) == 1 {
			s.ReplicaMemory, s.ReplicaCores = perReplica.Memory, perReplica.Cores
		}
	}
	_, ms := observedSpan(sleeps)
	s.Seconds = float64(ms) / 1000
	s.Asleep = roundedMean(asleep, existed)
	s.Replicas = roundedMean(replicas, float64(periodMs))
	s.Memory, s.Cores = int64(roundedMean(memory, float64(periodMs))), roundedMean(cores, float64(periodMs))
	return s
}

func resourcesOf(use *wire.StatsUse) stats.Resources {
	r := stats.Resources{Memory: use.GetBytes().GetValue(), Cores: float64(use.GetMicrocores().GetValue()) / 1e6}
	switch {
	case use.GetRequested():
		r.Source = stats.Requests
	case use != nil:
		r.Source = stats.Measured
	}
	return r
}

func summaryText(s stats.Savings) string {
	if s.Total.Seconds == 0 {
		return "No function has been watched yet."
	}
	text := fmt.Sprintf("Asleep %s of %s", stats.Percent(s.Total.Asleep), s.Describe())
	if free := formatResources(s.Total.Memory, s.Total.Cores); free != "" {
		text += "; " + free + " free on average"
	}
	if taken := formatResources(-s.Total.Memory, -s.Total.Cores); taken != "" {
		text += "; further replicas took " + taken + " on average"
	}
	return text + "."
}

// formatResources describes memory and cores in words, omitting negligible or negative amounts.
func formatResources(memory int64, cores float64) string {
	var parts []string
	if memory >= 1e5 {
		parts = append(parts, stats.Bytes(memory)+" of memory")
	}
	switch n := stats.Number(max(0, cores)); n {
	case "0":
	case "1":
		parts = append(parts, "1 core")
	default:
		parts = append(parts, n+" cores")
	}
	return strings.Join(parts, " and ")
}

var sourceTexts = map[string]string{
	stats.Measured: "The figures come from what replicas really used.",
	stats.Requests: "The figures come from what replicas request.",
	stats.Mixed:    "The figures come from what some replicas really used, and from what others request.",
	"":             "What a replica uses is not known yet.",
}

// basisText explains to the reader where the figures in s come from.
func basisText(s stats.Savings, sleeps []statsfsm.SleepSummary) string {
	sentences := []string{sourceTexts[s.Total.Source]}
	var unknown, paused int
	for _, f := range sleeps {
		if f.Use == nil {
			unknown++
		} else if f.Use.GetKeepsMemory() {
			paused++
		}
	}
	if unknown < len(sleeps) {
		sentences = append(sentences, "They compare with ReplicasAtStart replicas that never sleep.")
	}
	if unknown > 0 && unknown < len(sleeps) {
		sentences = append(sentences, fmt.Sprintf("The use of %d of %d functions is not known.", unknown, len(sleeps)))
	}
	if paused > 0 {
		sentences = append(sentences, "A paused container keeps its memory.")
	}
	if own := formatResources(s.Own.Memory, s.Own.Cores); own != "" {
		verb := map[string]string{stats.Measured: "uses", stats.Requests: "requests"}[s.Own.Source]
		sentences = append(sentences, "SlimFaas itself "+verb+" "+own+".")
	}
	return strings.Join(sentences, " ")
}
