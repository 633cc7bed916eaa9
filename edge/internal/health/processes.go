package health

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// A disk is reported diskWarningMargin percentage points below its limit, or diskWarningShare of the space
	// that the limit reserves if that is less. The alert SlimFaasDiskFills has the same rule.
	diskWarningMargin = 10
	diskWarningShare  = 2.0 / 3
	// clockTolerance is how far a process's clock may differ from the median of all clocks.
	clockTolerance = 5 * time.Second
	// A certificate is reported when less than 1/expiryWarningDivisor of its validity period remains, but no
	// earlier than maxExpiryWarning before it expires.
	expiryWarningDivisor = 10
	maxExpiryWarning     = 30 * 24 * time.Hour
)

func checkVersions(in *Installation, _ time.Time) Check {
	var byVersion nameGroups[string]
	for _, p := range in.Processes {
		if p.Status != nil {
			byVersion.add(p.Status.GetVersion(), p.Name)
		}
	}
	var check Check
	_, check.Unchecked = in.reporting(Edge, QueueNode, Scaler)
	if len(byVersion.keys) == 1 {
		version := byVersion.keys[0]
		check.Summary = fmt.Sprintf("%s on all %d processes", version, len(byVersion.names[version]))
	} else if len(byVersion.keys) > 1 {
		var sentences []string
		for _, version := range byVersion.keys {
			sentences = append(sentences, fmt.Sprintf("%s: %s.", version, joinNames(byVersion.names[version])))
		}
		check.Issues = []Issue{{
			Kind:     VersionMismatch,
			Severity: Warning,
			Text:     "The programs run different versions.",
			Reason:   strings.Join(sentences, " "),
			Remedy:   "This is expected during a rolling upgrade. Otherwise, upgrade all programs to the same version.",
		}}
	}
	return check
}

func checkDisks(in *Installation, _ time.Time) Check {
	nodes, unchecked := in.reporting(QueueNode)
	check, fullest := Check{Unchecked: unchecked}, 0.0
	for _, node := range nodes {
		disk := node.Status.GetDisk()
		fullest = max(fullest, disk.GetUsedPercent())
		check.Summary = fmt.Sprintf("at most %.0f%% used on the queue nodes", fullest)
		limit := disk.GetRejectPercent()
		issue := Issue{
			Kind:     DiskFilling,
			Severity: Warning,
			Text:     fmt.Sprintf("The disk of queue node %s is %g%% full.", node.Name, roundUsage(disk.GetUsedPercent())),
			Reason:   fmt.Sprintf("The node rejects async calls at %g%% (QUEUE_DISK_REFUSE_PERCENT).", roundUsage(limit)),
			Remedy: fmt.Sprintf("Free or add disk space. Run %s, %s and %s to see what the queue stores.",
				in.Suggest.Command("calls", ""), in.Suggest.Command("dead-letters list", ""), in.Suggest.Command("data ls", "")),
		}
		if disk.GetRejecting() {
			issue.Kind = DiskFull
			issue.Severity = Critical
			issue.Reason = fmt.Sprintf("The node reached its limit of %g%% (QUEUE_DISK_REFUSE_PERCENT), and recovers "+
				"somewhat below it; its log names the directory and how much to free. "+
				"Async calls are rejected while the leader or a majority of nodes is at its limit.", roundUsage(limit))
		}
		if obstacle := disk.GetCatchUpObstacle(); obstacle != "" {
			check.Issues = append(check.Issues, Issue{
				Kind:     DiskFull,
				Severity: Critical,
				Text:     fmt.Sprintf("The disk of queue node %s keeps a follower from catching up.", node.Name),
				Reason:   formatDetail("Cause: ", obstacle),
				Remedy:   "Give that node the space. Until then, do not stop another node, or the queue may lose its majority.",
			})
		}
		margin := min(diskWarningMargin, (100-limit)*diskWarningShare)
		if disk.GetRejecting() || disk.GetUsedPercent() > limit-margin {
			check.Issues = append(check.Issues, issue)
		}
	}
	return check
}

// rejectsNewWork reports whether the queue's leader, or so many nodes that the rest is no majority, lack disk space.
func (in *Installation) rejectsNewWork() bool {
	nodeCount, rejectingCount := 0, 0
	for _, p := range in.Processes {
		if p.Program != QueueNode {
			continue
		}
		nodeCount++
		if !p.Status.GetDisk().GetRejecting() {
			continue
		}
		if p.Name == in.QueueLeader {
			return true
		}
		rejectingCount++
	}
	return rejectingCount > 0 && 2*rejectingCount >= nodeCount
}

// roundUsage rounds a percentage so that the rest to 100 keeps two digits: 85, 96.5, 99.93. All limits of a
// large disk are close to 100.
func roundUsage(percent float64) float64 {
	scale := 1.0
	for (100-percent)*scale < 10 && scale < 1e4 {
		scale *= 10
	}
	return math.Round(percent*scale) / scale
}

func checkClocks(in *Installation, _ time.Time) Check {
	processes, unchecked := in.reporting(Edge, QueueNode, Scaler)
	check := Check{Summary: "in sync within " + formatDuration(clockTolerance), Unchecked: unchecked}
	var offsets []time.Duration
	for _, p := range processes {
		offsets = append(offsets, p.ClockOffset)
	}
	slices.Sort(offsets)
	for _, p := range processes {
		skew, direction := p.ClockOffset-offsets[len(offsets)/2], "ahead of"
		if skew.Abs() <= clockTolerance || (p.Program == QueueNode && in.hasIssue(ClockSkew)) { // Find has reported it
			continue
		}
		if skew < 0 {
			direction = "behind"
		}
		check.Issues = append(check.Issues, Issue{
			Kind:     ClockSkew,
			Severity: Warning,
			Text:     fmt.Sprintf("The clock of %s is %s %s the others.", p.Name, formatDuration(skew.Abs()), direction),
			Reason:   "Schedules, expiry times and certificate checks depend on the clocks.",
			Remedy:   "Synchronize the machines' clocks, for example with NTP.",
		})
	}
	return check
}

// certificateRemedies holds the remedy for each value of wire.CertificateStatus.Use.
var certificateRemedies = map[string]string{
	"public": "Replace the files that EDGE_TLS_CERT_FILE and EDGE_TLS_KEY_FILE name. No restart is needed.",
	"internal": "Replace tls.crt and tls.key in the secrets directory, or check why automatic renewal failed. " +
		"No restart is needed.",
	"CA": "Add a new CA to ca.crt of every program, and then issue new certificates from it.",
}

func checkCertificates(in *Installation, now time.Time) Check {
	type certificate struct {
		use      string
		notAfter time.Time
	}
	processes, unchecked := in.reporting(Edge, QueueNode, Scaler)
	check := Check{Summary: "none in use", Unchecked: unchecked}
	var expiring nameGroups[certificate]
	var nextExpiry time.Time
	for _, p := range processes {
		for _, c := range p.Status.GetCertificates() {
			notBefore, notAfter := time.UnixMilli(c.GetNotBeforeUnixMs()), time.UnixMilli(c.GetNotAfterUnixMs()).UTC()
			if notAfter.Sub(now) < min(notAfter.Sub(notBefore)/expiryWarningDivisor, maxExpiryWarning) {
				expiring.add(certificate{c.GetUse(), notAfter}, p.Name)
			}
			if nextExpiry.IsZero() || notAfter.Before(nextExpiry) {
				nextExpiry, check.Summary = notAfter, "valid until "+notAfter.Format(time.DateOnly)
			}
		}
	}
	for _, c := range expiring.keys {
		subject := fmt.Sprintf("The %s certificate of %s", c.use, joinNames(expiring.names[c]))
		issue := Issue{
			Kind:     CertificateExpiring,
			Severity: Warning,
			Remedy:   certificateRemedies[c.use],
			Text:     fmt.Sprintf("%s expires in %s.", subject, formatDuration(c.notAfter.Sub(now))),
			Reason:   fmt.Sprintf("TLS connections that verify it fail after %s.", c.notAfter.Format(time.RFC3339)),
		}
		if now.After(c.notAfter) {
			issue.Kind = CertificateExpired
			issue.Severity = Critical
			issue.Text = subject + " has expired."
		}
		check.Issues = append(check.Issues, issue)
	}
	return check
}
