package app

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Prometheus detects an increase only in a counter that it has scraped before. Every node therefore exports a
// function's counters, as zeros, as soon as it knows the function. The function's gauges appear only once it
// has had a call.
func TestFunctionCountersStartAtZero(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		// Deploy a function without retries (withRetryDelays lists no delays) and without replicas.
		c.putFunction("fresh", withRetryDelays())
		scrapeSeries := func() []string {
			var lines []string
			for line := range strings.Lines(leader.scrapeMetrics(t)) {
				if strings.Contains(line, `{function="fresh"}`) {
					lines = append(lines, strings.TrimSpace(line))
				}
			}
			return lines
		}
		want := []string{
			`slimfaas_async_accepted_total{function="fresh"} 0`, `slimfaas_async_cancelled_total{function="fresh"} 0`,
			`slimfaas_async_dead_total{function="fresh"} 0`, `slimfaas_async_redriven_total{function="fresh"} 0`,
			`slimfaas_async_succeeded_total{function="fresh"} 0`,
		}
		if got := scrapeSeries(); !slices.Equal(got, want) {
			t.Errorf("before the first call:\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}

		// Submit an async call, authenticated as an edge.
		c.submitCall(c.clientAs("edge", leader), "fresh")
		time.Sleep(3 * time.Second)
		got := scrapeSeries()
		for _, line := range []string{
			`slimfaas_async_accepted_total{function="fresh"} 1`, `slimfaas_async_dead_total{function="fresh"} 0`,
			`slimfaas_async_queued{function="fresh"} 1`,
			`slimfaas_dead_letters{function="fresh"} 0`,
		} {
			if !slices.Contains(got, line) {
				t.Errorf("after it there is no %s in\n%s", line, strings.Join(got, "\n"))
			}
		}
		if !slices.ContainsFunc(got, func(line string) bool { // the call stays queued
			seconds, ok := strings.CutPrefix(line, `slimfaas_async_oldest_due_seconds{function="fresh"} `)
			return ok && seconds == "3"
		}) {
			t.Errorf("the leader does not say for how long the call has waited:\n%s", strings.Join(got, "\n"))
		}
	})
}

func TestRemovedFunctionHasSeriesOnlyWhileSomethingIsStored(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(config *Config) { config.DeadAge = time.Minute })
		leader := c.waitForLeader()
		expect := func(when string, want bool) {
			t.Helper()
			const series = `slimfaas_async_dead_total{function="preview"} 1`
			text := leader.scrapeMetrics(t)
			if strings.Contains(text, series) != want || strings.Contains(text, `"preview"`) != want {
				t.Errorf("metrics %s:\n%s\nwant series of the function: %t", when, text, want)
			}
		}
		client := c.clientAs("edge", leader)
		c.putFunction("shop", nil)
		id := c.submitCallWith(client, "preview", func(a *wire.Accept) { a.MaxAgeMs = 1 })
		c.waitForFinalState(client, id, stateDead, 0)
		expect("with a dead letter", true)
		time.Sleep(2 * time.Minute)
		expect("after it has expired", false)

		leader.shutdown(t)
		c.nodes[0] = c.startNode(leader.config)
		leader = c.waitForLeader()
		expect("before the function table is synced", true)
		c.putFunction("shop", nil)
		expect("after it is synced", false)
		c.putFunction("preview", nil)
		expect("after the function has returned", true)
	})
}

func TestRecordsOfJobsAndMarkersHaveNoFunctionSeries(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		for _, name := range []string{"shop", job.FunctionKeyPrefix + "backup", wire.WorkersUnknownRecord} {
			c.putFunction(name, nil)
		}
		for line := range strings.Lines(leader.scrapeMetrics(t)) {
			if strings.Contains(line, `{function="`) && !strings.Contains(line, `{function="shop"}`) {
				t.Errorf("the metrics contain %q, want series only for the function shop", line)
			}
		}
	})
}
