package components

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// nodeDisk is what a queue node's metrics say about its disk. Only the node knows its effective limits.
type nodeDisk struct {
	dir                              string
	level, freeBytes, shortfallBytes float64
	term                             float64 // 0 until the node has joined the cluster
	keepsExiting                     bool    // as a node does whose log no longer fits
}

// diskShortage returns a message for the user if a queue node lacks disk space, and otherwise "". cannotStart
// means that most nodes keep exiting, so that the stack never becomes ready.
func (s *Set) diskShortage(ctx context.Context) (message string, cannotStart bool) {
	disks := make([]nodeDisk, s.plan.cluster.Nodes)
	for i := range disks {
		disks[i] = fetchNodeDisk(ctx, s.plan.address(queueName(i), "admin"))
		disks[i].dir = s.plan.stateDir.Path(queueName(i))
		disks[i].keepsExiting = s.startupMonitor.keepsExiting(queueName(i))
	}
	// Let a new cluster form first. If it were stopped halfway, the nodes that are still empty would later
	// conclude that they have lost their data.
	if slices.ContainsFunc(disks, func(d nodeDisk) bool { return d.term == 0 }) &&
		!slices.ContainsFunc(disks, func(d nodeDisk) bool { return d.keepsExiting }) {
		return "", false
	}
	message, cannotStart = describeShortage(disks)
	for _, name := range []string{"QUEUE_DISK_REFUSE_PERCENT", "QUEUE_DISK_HANDOVER_PERCENT"} {
		if value := s.plan.environ[name]; value != "" && message != "" {
			message += fmt.Sprintf(" (%s=%s is set)", name, value)
		}
	}
	return message, cannotStart
}

func describeShortage(disks []nodeDisk) (message string, cannotStart bool) {
	var fullest nodeDisk
	exitingCount := 0
	for _, d := range disks {
		if d.level > fullest.level {
			fullest = d
		}
		if d.keepsExiting {
			exitingCount++
		}
	}
	if fullest.level == 0 {
		return "", false
	}
	cannotStart = exitingCount > len(disks)/2
	effect := "rejects async calls, job runs and new data"
	if cannotStart {
		effect = "cannot start"
	}
	return fmt.Sprintf("the disk that holds %s has only %s free, so SlimFaas %s. Free at least %s more on that disk",
		fullest.dir, formatSpace(fullest.freeBytes), effect, formatSpace(fullest.shortfallBytes)), cannotStart
}

// formatSpace rounds up, as df does, so that freeing the printed amount is enough.
func formatSpace(bytes float64) string {
	if bytes < 1<<30 {
		return fmt.Sprintf("%.0f MiB", math.Ceil(bytes/(1<<20)))
	}
	return fmt.Sprintf("%.1f GiB", math.Ceil(10*bytes/(1<<30))/10)
}

// fetchNodeDisk reads a queue node's metrics. It returns the zero value if the node does not respond.
func fetchNodeDisk(ctx context.Context, adminAddress string) nodeDisk {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+adminAddress+"/metrics", nil)
	if err != nil {
		return nodeDisk{}
	}
	client := &http.Client{
		Timeout:   readyRequestTimeout,
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
	}
	res, err := client.Do(req)
	if err != nil {
		return nodeDisk{}
	}
	defer res.Body.Close()
	return parseNodeDisk(res.Body)
}

func parseNodeDisk(metrics io.Reader) nodeDisk {
	var d nodeDisk
	fields := map[string]*float64{
		"slimfaas_queue_term":                 &d.term,
		"slimfaas_queue_disk_level":           &d.level,
		"slimfaas_queue_disk_free_bytes":      &d.freeBytes,
		"slimfaas_queue_disk_shortfall_bytes": &d.shortfallBytes,
	}
	for lines := bufio.NewScanner(metrics); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		if field := fields[name]; field != nil {
			*field, _ = strconv.ParseFloat(value, 64) // 0 if malformed
		}
	}
	return d
}

// checkDiskAtStart reports a shortage of disk space, and returns whether one has been logged by now. If the
// stack cannot become ready, it aborts the start. A container keeps running instead: it becomes ready once
// there is space, whereas nobody may be there to start it again.
func (s *Set) checkDiskAtStart(ctx context.Context, wasLogged bool) (isLogged bool) {
	message, cannotStart := s.diskShortage(ctx)
	switch {
	case message == "":
		return wasLogged
	case cannotStart && s.opts.DockerDriverDir == "":
		s.startupMonitor.abortStart(fmt.Errorf("%s, then try again", message))
	case !wasLogged:
		s.opts.Log.Warn("not enough disk space", "detail", message)
	}
	return true
}
