package obs

import (
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// descPattern extracts the name, constant labels and variable labels from the output of
// prometheus.Desc.String.
var descPattern = regexp.MustCompile(
	`^Desc\{fqName: "([^"]*)",.* constLabels: \{(.*)\}, variableLabels: \{([^}]*)\}\}$`)

// Surface returns one line per metric of the collectors, with its label names, for the inventory of public
// interfaces that package surface maintains.
func Surface(collectors ...prometheus.Collector) (lines []string) {
	for _, c := range collectors {
		all := make(chan *prometheus.Desc)
		go func() {
			defer close(all)
			c.Describe(all)
		}()
		for desc := range all {
			parts := descPattern.FindStringSubmatch(desc.String())
			if parts == nil { // the library's format has changed: make that visible in the inventory
				lines = append(lines, "metric "+desc.String())
				continue
			}
			var labels []string
			for _, constant := range strings.Split(parts[2], ",") {
				if name, _, ok := strings.Cut(constant, "="); ok {
					labels = append(labels, name)
				}
			}
			for _, variable := range strings.Split(parts[3], ",") {
				if variable != "" {
					labels = append(labels, variable)
				}
			}
			slices.Sort(labels)
			lines = append(lines, "metric "+parts[1]+" | "+strings.Join(labels, ","))
		}
	}
	return lines
}
