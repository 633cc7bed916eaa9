package cli

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

// configureStatsCommand sets the flags and the run function of c. The command fetches the route with the same
// name, such as /history, for one function or for all, and passes the response to printResponse.
func configureStatsCommand[T any](
	cs commandSet, c *cobra.Command, defaultRange string, printResponse func(io.Writer, T) error,
) *cobra.Command {
	c.Args, c.ValidArgsFunction = ArgsBetween(0, 1, ""), cs.completeFunctionNames
	asJSON, period := JSONFlag(c), c.Flags().String("range", defaultRange, "time range: hour or week")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *period != "hour" && *period != "week" {
			return program.UsageErrorf("invalid --range %q: must be hour or week", *period)
		}
		if err := cs.resolve(c, args, KindFunction); err != nil {
			return err
		}
		path := "/" + c.Name()
		if len(args) > 0 {
			path += "/" + url.PathEscape(args[0])
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var resp T
			switch err := e.DoJSON(ctx, http.MethodGet, path+"?range="+*period, nil, &resp); {
			case isNotFound(err):
				return e.diagnoseStatsNotFound(ctx, args)
			case err != nil:
				return err
			case *asJSON:
				return PrintJSON(c.OutOrStdout(), resp)
			}
			return printResponse(c.OutOrStdout(), resp)
		})
	}
	return c
}

// diagnoseStatsNotFound returns an error that explains a 404 from a statistics route. optionalFunctionName is
// empty, or holds the function that the user asked about.
func (e *Edge) diagnoseStatsNotFound(ctx context.Context, optionalFunctionName []string) error {
	switch {
	case len(optionalFunctionName) > 0 && !slices.Contains(e.functionNames(ctx), optionalFunctionName[0]):
		return e.UnknownFunctionError(ctx, optionalFunctionName[0])
	case isNotFound(e.DoJSON(ctx, http.MethodGet, "/cluster", nil, nil)):
		return e.operatorOnlyError()
	}
	return errors.New("no statistics have been recorded yet; run " + e.Suggest.Command("cluster", "") +
		" to check that a scaler is the leader and that all components are up to date")
}

func (cs commandSet) historyCommand() *cobra.Command {
	return configureStatsCommand(cs, &cobra.Command{
		Use:        "history [FUNCTION]",
		SuggestFor: []string{"stats"},
		Short:      "Show calls, errors, replicas and cold starts over time",
		Example:    cs.examples("history", "history api --range week"),
	}, "hour", printHistory)
}

func printHistory(out io.Writer, h stats.History) error {
	fmt.Fprintf(out, "In %s:\n", h.Describe())
	// The history is divided into steps of h.Step milliseconds, starting at h.From. There is no data before
	// h.Since.
	firstStepWithData := int((h.Since - h.From) / max(1, h.Step))
	countRow := func(label string, total uint64, steps []uint64) []string {
		return []string{label, fmt.Sprint(total), sparkline(steps, firstStepWithData)}
	}
	durationRow := func(label string, totalMs float64, steps []float64) []string {
		return []string{label, formatMilliseconds(totalMs), sparkline(steps, firstStepWithData)}
	}
	total := h.Total
	rows := [][]string{
		countRow("calls", total.Calls, h.Calls), countRow("errors", total.Errors, h.Errors),
		durationRow("latency mean", total.CallMs, h.CallMs),
	}
	if total.CallSamples > 0 {
		rows = append(rows, durationRow("latency p50", total.CallP50Ms, h.CallP50Ms),
			durationRow("latency p95", total.CallP95Ms, h.CallP95Ms))
	}
	rows = append(rows,
		[]string{"replicas mean", stats.FormatNumber(total.Replicas), sparkline(h.Replicas, firstStepWithData)},
		countRow("cold starts", total.Wakes, h.Wakes), durationRow("cold start mean", total.WakeMs, h.WakeMs))
	if total.WakeSamples > 0 {
		rows = append(rows, durationRow("cold start p50", total.WakeP50Ms, h.WakeP50Ms),
			durationRow("cold start p95", total.WakeP95Ms, h.WakeP95Ms))
	}
	if err := PrintTable(out, rows); err != nil {
		return err
	}
	fmt.Fprintln(out, "\nAn error is a call that got a 5xx status or no response; 4xx responses are not counted.")
	if total.CallSamples < total.Calls || total.WakeSamples < total.Wakes {
		fmt.Fprintf(out, "\nPercentiles cover %d of %d calls and %d of %d cold starts.\n"+
			"The others were recorded by an older release, or their histograms did not fit in QUEUE_STATS_BYTES.\n",
			total.CallSamples, total.Calls, total.WakeSamples, total.Wakes)
	}
	return nil
}

// formatMilliseconds formats a duration such as "12 ms" or "1.5 s". It returns "-" for 0, which means that there
// were no samples.
func formatMilliseconds(ms float64) string {
	switch {
	case ms == 0:
		return "-"
	case ms < 999.5:
		return stats.FormatNumber(ms) + " ms"
	}
	return stats.FormatNumber(ms/1000) + " s"
}

// sparkline draws a time series, which has one value per time step, as a one-line bar chart that starts at
// firstStepWithData. If several steps share a character, it shows their maximum.
func sparkline[N uint64 | float64](steps []N, firstStepWithData int) string {
	const width = 48
	if firstStepWithData < 0 || firstStepWithData >= len(steps) {
		return ""
	}
	steps = steps[firstStepWithData:]
	bars, highest := []rune("▁▂▃▄▅▆▇█"), float64(slices.Max(steps))
	var line strings.Builder
	for part := range slices.Chunk(steps, (len(steps)+width-1)/width) {
		if n := float64(slices.Max(part)); n > 0 {
			line.WriteRune(bars[int(n/highest*float64(len(bars)-1))])
		} else {
			line.WriteRune('·')
		}
	}
	return line.String()
}

// savingsCommand returns the `savings` command, which shows the memory and CPU that scaling to zero has
// saved.
func (cs commandSet) savingsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "savings [FUNCTION]",
		Short:   "Show the resources saved by scaling to zero",
		Example: cs.examples("savings", "savings --csv > savings.csv"),
	}
	asCSV := c.Flags().Bool("csv", false, "print CSV with one row per function, in GB-hours and core-hours")
	return configureStatsCommand(cs, c, "week", func(out io.Writer, s stats.Savings) error {
		if *asCSV {
			return writeSavingsCSV(out, s)
		}
		return printSavings(out, s)
	})
}

func printSavings(out io.Writer, s stats.Savings) error {
	fmt.Fprintln(out, printable.Escape(s.Text))
	if len(s.Functions) == 0 {
		return nil
	}
	rows := savingRows("FUNCTION", s.Functions)
	if slices.ContainsFunc(s.Namespaces, func(n stats.Saving) bool { return n.Name != "" }) {
		rows = slices.Concat(rows, [][]string{{}}, savingRows("NAMESPACE", s.Namespaces))
	}
	fmt.Fprintln(out)
	if err := PrintTable(out, rows); err != nil {
		return err
	}
	// Basis is a paragraph that explains how the numbers were obtained. Print one sentence per line.
	fmt.Fprintln(out, "\n"+strings.ReplaceAll(printable.Escape(s.Basis), ". ", ".\n"))
	return nil
}

// savingRows returns a header row and one row per saving. It sorts savings in place, by saved memory in
// descending order.
func savingRows(nameColumnHeading string, savings []stats.Saving) [][]string {
	slices.SortStableFunc(savings, func(a, b stats.Saving) int { return cmp.Compare(b.Memory, a.Memory) })
	rows := [][]string{
		{nameColumnHeading, "ASLEEP", "AVG REPLICAS", "MEMORY SAVED", "CORES SAVED", "SOURCE", "BASELINE REPLICAS"},
	}
	for _, saving := range savings {
		memory, cores := stats.FormatBytes(saving.Memory), stats.FormatNumber(saving.Cores)
		if saving.Source == "" {
			memory = "-"
			cores = "-"
		}
		rows = append(rows, []string{
			saving.Name, stats.FormatPercent(saving.Asleep), stats.FormatNumber(saving.Replicas), memory, cores,
			cmp.Or(saving.Source, "unknown"), fmt.Sprint(saving.ReplicasAtStart),
		})
	}
	return rows
}

func writeSavingsCSV(out io.Writer, s stats.Savings) error {
	formatFloat := func(n float64) string { return strconv.FormatFloat(n, 'f', 4, 64) }
	hours := s.Total.Seconds / 3600
	rows := [][]string{{"namespace", "function", "hours", "asleep", "saved_gb_hours", "saved_core_hours", "source"}}
	for _, saving := range s.Functions {
		rows = append(rows, []string{
			printable.Escape(saving.Namespace), printable.Escape(saving.Name), formatFloat(saving.Seconds / 3600),
			formatFloat(saving.Asleep),
			formatFloat(float64(saving.Memory) / 1e9 * hours), formatFloat(saving.Cores * hours), saving.Source,
		})
	}
	if err := csv.NewWriter(out).WriteAll(rows); err != nil {
		return fmt.Errorf("printing the savings: %w", err)
	}
	return nil
}
