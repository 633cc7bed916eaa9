package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	kept "github.com/slimfaas/slimfaas/queue/internal/fsm/stats"
	"github.com/slimfaas/slimfaas/shared/stats"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// savings answers what sleep has saved.
func (r request) savings(ctx context.Context) (any, error) {
	var sleeps []kept.Sleep
	var own *wire.StatsUse
	asked, err := r.readStats(ctx, kept.Week, func(s *kept.State, asked question) {
		sleeps, own = s.Sleeps(asked.function, asked.within, asked.now), s.Own()
	})
	if err != nil {
		return nil, err
	}
	return savingsOf(asked, sleeps, own, !r.query.Has("total")), nil
}

// savingsOf functions. All means are over the time in which any of them existed, so the lines add up to the total.
func savingsOf(asked question, sleeps []kept.Sleep, own *wire.StatsUse, listed bool) stats.Savings {
	slices.SortFunc(sleeps, func(a, b kept.Sleep) int { return cmp.Compare(a.Name, b.Name) })
	since, ms := watched(sleeps)
	s := stats.Savings{
		Period: asked.period(cmp.Or(since, asked.now)), Total: saving(sleeps, ms), Own: resources(own),
		Namespaces: []stats.Saving{}, Functions: []stats.Saving{},
	}
	s.Text, s.Basis = sentence(s), basis(s, sleeps)
	if !listed {
		return s
	}
	namespaces := map[string][]kept.Sleep{}
	for i, f := range sleeps {
		line := saving(sleeps[i:i+1], ms)
		line.Name, line.Namespace = f.Name, f.Level.GetNamespace()
		s.Functions, namespaces[line.Namespace] = append(s.Functions, line), append(namespaces[line.Namespace], f)
	}
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		line := saving(namespaces[name], ms)
		line.Name, line.Namespace = name, name
		s.Namespaces = append(s.Namespaces, line)
	}
	return s
}

// watched says since when, and for how long, at least one of the functions existed.
func watched(sleeps []kept.Sleep) (since, ms int64) {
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

// saving of some functions, as a mean over so many milliseconds.
func saving(sleeps []kept.Sleep, over int64) (s stats.Saving) {
	var existed, asleep, replicas, memory, cores float64
	for i, f := range sleeps {
		_, ms := watched(sleeps[i : i+1])
		atStart, one := int64(f.Level.GetReplicasAtStart()), resources(f.Use)
		spared := float64(atStart*ms - f.ReplicaMs)
		existed += float64(ms)
		asleep += float64(max(0, ms-f.AwakeMs))
		replicas += float64(f.ReplicaMs)
		cores += spared * one.Cores
		if !f.Use.GetKeepsMemory() {
			memory += spared * float64(one.Memory)
		}
		s.ReplicasAtStart += atStart
		s.Source = cmp.Or(s.Source, one.Source)
		if one.Source != "" && one.Source != s.Source {
			s.Source = stats.Mixed
		}
		if len(sleeps) == 1 {
			s.ReplicaMemory, s.ReplicaCores = one.Memory, one.Cores
		}
	}
	_, ms := watched(sleeps)
	s.Seconds, s.Asleep, s.Replicas = float64(ms)/1000, mean(asleep, existed), mean(replicas, float64(over))
	s.Memory, s.Cores = int64(mean(memory, float64(over))), mean(cores, float64(over))
	return s
}

func resources(use *wire.StatsUse) stats.Resources {
	r := stats.Resources{Memory: use.GetBytes().GetValue(), Cores: float64(use.GetMicrocores().GetValue()) / 1e6}
	switch {
	case use.GetRequested():
		r.Source = stats.Requests
	case use != nil:
		r.Source = stats.Measured
	}
	return r
}

func sentence(s stats.Savings) string {
	if s.Total.Seconds == 0 {
		return "No function has been watched yet."
	}
	text := fmt.Sprintf("Asleep %s of %s", stats.Percent(s.Total.Asleep), s.Words())
	if free := amounts(s.Total.Memory, s.Total.Cores); free != "" {
		text += "; " + free + " free on average"
	}
	if taken := amounts(-s.Total.Memory, -s.Total.Cores); taken != "" {
		text += "; further replicas took " + taken + " on average"
	}
	return text + "."
}

// amounts names what is large enough to speak of.
func amounts(memory int64, cores float64) string {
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

var sources = map[string]string{
	stats.Measured: "The figures come from what replicas really used.",
	stats.Requests: "The figures come from what replicas request.",
	stats.Mixed:    "The figures come from what some replicas really used, and from what others request.",
	"":             "What a replica uses is not known yet.",
}

func basis(s stats.Savings, sleeps []kept.Sleep) string {
	sentences := []string{sources[s.Total.Source]}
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
	if own := amounts(s.Own.Memory, s.Own.Cores); own != "" {
		verb := map[string]string{stats.Measured: "uses", stats.Requests: "requests"}[s.Own.Source]
		sentences = append(sentences, "SlimFaas itself "+verb+" "+own+".")
	}
	return strings.Join(sentences, " ")
}
