package telemetry

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// descPattern extracts the name, constant labels and variable labels from the output of
// prometheus.Desc.String.
var descPattern = lazyregexp.MustCompile(
	`^Desc\{fqName: "([^"]*)",.* constLabels: \{(.*)\}, variableLabels: \{([^}]*)\}\}$`)

// DescribeMetrics returns one line per metric of the collectors, with its label names.
func DescribeMetrics(collectors ...prometheus.Collector) (lines []string) {
	for _, c := range collectors {
		descs := make(chan *prometheus.Desc)
		go func() {
			defer close(descs)
			c.Describe(descs)
		}()
		for desc := range descs {
			match := descPattern.FindStringSubmatch(desc.String())
			if match == nil { // the library's format has changed; with the raw text, generating the page fails
				lines = append(lines, "metric "+desc.String())
				continue
			}
			var labels []string
			for constLabel := range strings.SplitSeq(match[2], ",") {
				if name, _, ok := strings.Cut(constLabel, "="); ok {
					labels = append(labels, name)
				}
			}
			for variableLabel := range strings.SplitSeq(match[3], ",") {
				if variableLabel != "" {
					labels = append(labels, variableLabel)
				}
			}
			slices.Sort(labels)
			lines = append(lines, "metric "+match[1]+" | "+strings.Join(labels, ","))
		}
	}
	return lines
}
