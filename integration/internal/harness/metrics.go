package harness

import (
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// QueueNodeMetric returns the value of one series from a queue node's /metrics, or -1 if it cannot be read.
func QueueNodeMetric(t testing.TB, c *cluster.Cluster, node, series string) float64 {
	t.Helper()
	return MetricAt(fmt.Sprintf("127.0.0.1:%d", c.Ports()[node]["admin"]), series)
}

// MetricAt is like QueueNodeMetric for the program with the given admin address.
func MetricAt(address, series string) float64 {
	res, err := cluster.Client.Get("http://" + address + "/metrics")
	if err != nil {
		return -1
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	for line := range strings.SplitSeq(string(text), "\n") {
		if v, ok := strings.CutPrefix(line, series+" "); ok {
			f, _ := strconv.ParseFloat(v, 64)
			return f
		}
	}
	return -1
}

// RequirePrometheusTool returns the path of a Prometheus program, or skips the test if it is not installed.
func RequirePrometheusTool(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("%s is not installed (apt-get install prometheus)", name)
	}
	return path
}

// ReadStats reads one of the JSON statistics endpoints from the first edge and decodes it into T. It retries for up to
// 20 s until both steps succeed.
func ReadStats[T any](c *cluster.Cluster, path string) (resp T) {
	c.Eventually(20*time.Second, path, func() error {
		status, body, err := c.Get(0, path)
		if err := CheckStatus(status, 200, body, err); err != nil {
			return err
		}
		return json.Unmarshal(body, &resp)
	})
	return resp
}

// SumEdgeMetric returns the sum of all series of a metric on the first edge.
func SumEdgeMetric(c *cluster.Cluster, metricName string) (sum float64, err error) {
	_, body, err := c.Get(0, "/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(body)) {
		if afterName, ok := strings.CutPrefix(line, metricName); ok && (afterName[0] == '{' || afterName[0] == ' ') {
			fields := strings.Fields(line)
			v, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			if err != nil {
				return 0, err
			}
			sum += v
		}
	}
	return sum, nil
}
