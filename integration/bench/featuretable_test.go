//go:build bench

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The lines of a page between which -page puts the table.
const (
	tableBegin = "<!-- begin: make bench-features -->\n"
	tableEnd   = "<!-- end: make bench-features -->\n"
)

// failedCell stands for each figure of a row without samples.
const failedCell = "failed"

// report prints the table for the manual, and the comparison with the programs of -against.
func (table *featureTable) report(t *testing.T) {
	version, err := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "--version").Output()
	harness.Must(t, err)
	words := strings.Fields(string(version))
	text := fmt.Sprintf("Measured at commit %s with `%s`, on %s.\n\n", words[len(words)-1], *featuresCommand, table.machine)
	rows := [][]string{{"Row", "Work", "Speed", "Baseline", "Speed ratio", "CPU time (baseline)", "CPU ratio"}}
	for _, r := range table.results {
		rows = append(rows, []string{
			"`" + r.name + "`", r.title, r.formatSpeed(slimFaasContender), r.baselineTitle,
			r.formatRatio(baselineContender, rateOf),
			fmt.Sprintf("%s (%s)", r.formatCPU(slimFaasContender), r.formatCPU(baselineContender)),
			r.formatRatio(baselineContender, cpuMicros),
		})
	}
	text += formatMarkdownTable(rows)
	if table.idleMiB != nil {
		text += fmt.Sprintf("\nThe idle stack of `slimfaas up` has %.0f MiB of anonymous memory (row `laptop-memory`).\n",
			table.idleMiB[slimFaasContender])
	}
	fmt.Print("\n", text)
	if *baseBinDir != "" {
		table.printComparison()
	}
	if *featuresPage != "" {
		replaceTable(t, *featuresPage, text)
	}
}

func (table *featureTable) printComparison() {
	rows := [][]string{{"Row", "Speed before", "After", "Speed ratio", "CPU time before", "After", "CPU ratio"}}
	for _, r := range table.results {
		rows = append(rows, []string{
			"`" + r.name + "`", r.formatSpeed(baseContender), r.formatSpeed(slimFaasContender),
			r.formatRatio(baseContender, rateOf),
			r.formatCPU(baseContender), r.formatCPU(slimFaasContender),
			r.formatRatio(baseContender, cpuMicros),
		})
	}
	fmt.Printf("\nBefore: the programs in %s\n", *baseBinDir)
	printMarkdownTable(rows)
	if table.idleMiB != nil {
		fmt.Printf("laptop-memory: %.1f MiB before, %.1f after\n", table.idleMiB[baseContender], table.idleMiB[slimFaasContender])
	}
}

func replaceTable(t *testing.T, path, text string) {
	if *onlyCase != "" {
		t.Fatalf("%s is unchanged, because it needs all rows", path)
	}
	page, err := os.ReadFile(path)
	harness.Must(t, err)
	before, rest, hasBegin := strings.Cut(string(page), tableBegin)
	_, after, hasEnd := strings.Cut(rest, tableEnd)
	if !hasBegin || !hasEnd {
		t.Fatalf("%s lacks the line %q or %q", path, tableBegin, tableEnd)
	}
	harness.Must(t, os.WriteFile(path, []byte(before+tableBegin+"\n"+text+"\n"+tableEnd+after), 0o644))
}

// summarize returns a row's ratios on one line, so that an interrupted run leaves them behind.
func (r featureResult) summarize() string {
	ratiosTo := func(contender, title string) string {
		return fmt.Sprintf("speed %s, CPU %s against %s",
			r.formatRatio(contender, rateOf), r.formatRatio(contender, cpuMicros), title)
	}
	summary := ratiosTo(baselineContender, "the baseline")
	if *baseBinDir != "" {
		summary += "; " + ratiosTo(baseContender, "the other build")
	}
	return summary
}

// formatRatio returns the median of the rounds' ratios to a contender, followed by their first and third quartile.
func (r featureResult) formatRatio(contender string, metric func(sample) float64) string {
	if r.samples == nil {
		return failedCell
	}
	ratios := r.samples.ratios(contender, metric)
	return fmt.Sprintf("%.2f (%.2f–%.2f)",
		figures.Median(ratios), testkit.Percentile(ratios, 25), testkit.Percentile(ratios, 75))
}

func (r featureResult) formatSpeed(contender string) string {
	if r.samples == nil {
		return failedCell
	}
	rate := r.samples.median(contender, rateOf)
	if r.isSequential {
		return formatDuration(1e6 / rate)
	}
	return formatThousands(rate) + "/s"
}

func (r featureResult) formatCPU(contender string) string {
	if r.samples == nil {
		return failedCell
	}
	return formatDuration(r.samples.median(contender, cpuMicros))
}

func formatDuration(micros float64) string {
	switch {
	case micros < 1e3:
		return fmt.Sprintf("%.0f µs", micros)
	case micros < 1e4:
		return fmt.Sprintf("%.1f ms", micros/1e3)
	}
	return formatThousands(micros/1e3) + " ms"
}

// describeMachine names the hardware, and the load that other programs put on it.
func describeMachine() string {
	model := runtime.GOARCH
	cpuInfo, _ := os.ReadFile("/proc/cpuinfo") // the architecture is enough
	if match := regexp.MustCompile(`model name\s*: (.*)`).FindSubmatch(cpuInfo); match != nil {
		model = string(match[1])
	}
	var memoryKiB, load float64 // both stay 0 without /proc
	memInfo, _ := os.ReadFile("/proc/meminfo")
	fmt.Sscanf(string(memInfo), "MemTotal: %f", &memoryKiB)
	loadAverages, _ := os.ReadFile("/proc/loadavg")
	fmt.Sscan(string(loadAverages), &load)
	return fmt.Sprintf("Linux with %d CPUs (%s) and %.0f GiB of memory. The load average before the run was %.1f",
		runtime.NumCPU(), model, memoryKiB/(1<<20), load)
}
