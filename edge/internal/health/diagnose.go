package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The kinds of issue that only Diagnose reports. They never reach the dashboard, `slimfaas ls` or the metrics.
const (
	VersionMismatch      Kind = "version-mismatch"
	IgnoredAnnotation    Kind = "ignored-annotation"
	DiskFilling          Kind = "disk-filling"
	DiskFull             Kind = "disk-full"
	CertificateExpiring  Kind = "certificate-expiring"
	CertificateExpired   Kind = "certificate-expired"
	MissingPermission    Kind = "missing-permission"
	ServiceNotRouted     Kind = "service-not-routed"
	PublicData           Kind = "public-data"
	OpenWorkers          Kind = "open-workers"
	NoAPIKeys            Kind = "no-api-keys"
	InvalidKeyFile       Kind = "invalid-key-file"
	CalledAtOtherAddress Kind = "called-at-other-address"
	NoTrustedProxy       Kind = "no-trusted-proxy"
	UnresolvedProxy      Kind = "unresolved-proxy"
	ForwardedCallRefused Kind = "forwarded-call-refused"
	PublisherRefused     Kind = "publisher-refused"
	AmbiguousDNSName     Kind = "ambiguous-dns-name"
	KeepsWaking          Kind = "wake-loop"
	SubscriberHangs      Kind = "subscriber-hangs"
	NonVoter             Kind = "non-voter"
	StateMismatch        Kind = "state-mismatch"
)

// Program is one of the programs of SlimFaas, as named in messages.
type Program string

// The programs.
const (
	Edge      Program = "edge"
	QueueNode Program = "queue node"
	Scaler    Program = "scaler"
)

// Process is an edge, queue node or scaler, and its response to a request for its status.
type Process struct {
	Program Program
	Name    string
	// Status is nil if the process did not respond.
	Status *wire.ProcessStatus
	// ClockOffset is how far its clock is at least ahead of the local clock, or negative if it is behind.
	ClockOffset time.Duration
}

// Installation is the observed state that Diagnose examines.
type Installation struct {
	// Issues is the result of Find. IssuesUnknown is true if there is none.
	Issues        []Issue
	IssuesUnknown bool
	UnreadStreams []*wire.UnreadStream
	Limits        []*wire.LimitReport
	// SharedStreams and AmbiguousShortNames are names that several Kubernetes namespaces have.
	SharedStreams, AmbiguousShortNames []*wire.NameInNamespaces
	// RemovedFunctions are the stored calls of unknown functions, and RemovedJobs the unknown jobs that have schedules.
	RemovedFunctions []*wire.FunctionDemand
	RemovedJobs      []string
	// LeftoverNamespaces have something stored, but no function or job.
	LeftoverNamespaces []string
	Schedules          *wire.ScheduleReport
	// StoredStateUnknown is true if the queue's leader did not respond to the request for these three.
	StoredStateUnknown bool

	Processes []Process
	// SessionsUnknown is true if the queue could not list the edges and scalers, so Processes may lack some.
	SessionsUnknown bool

	QueueLeader, LeadingScaler string
	// NonVoters are the members of the queue that have not been promoted to voters.
	NonVoters []string
	// The numbers of functions by state.
	Ready, Starting, Asleep, Paused, Stopped int
	// Ports are the edge ports of all functions.
	Ports []FunctionPort
	// AmbiguousNames are those of all functions' records, so a name may occur repeatedly.
	AmbiguousNames []*wire.AmbiguousName
	// WakeLoops are the functions that never stay asleep.
	WakeLoops []WakeLoop
	// FailedStarts are the last failed starts of the functions that have one.
	FailedStarts []FailedStart

	// Suggest formats the commands in remedies.
	Suggest wire.Suggester
}

// Check is the result of one of the checks of `slimfaas doctor`.
type Check = function.Check

// checks lists the checks in the order of display. Each includes the issues of Find that have one of its kinds,
// and adds the result of its function.
var checks = []struct {
	name  string
	kinds []Kind
	run   func(*Installation, time.Time) Check
}{
	{"versions", nil, checkVersions},
	{"queue", []Kind{FunctionTableNotSynced, NoQueueLeader, NodeDown}, checkQueue},
	{"scaler", []Kind{NoLeadingScaler, NoPlatform, NamespaceNotWatched}, checkScaler},
	{"functions", []Kind{Crashing, HelperCrashing, CallsFailing, SlowStart, CallsStuck}, checkFunctions},
	{"async calls", []Kind{KeyBlocked, StreamFull, StreamRefused, StreamExpired, DeadLetters, QueueFull}, checkAsyncCalls},
	{"schedules", nil, checkSchedules},
	{"annotations", []Kind{InvalidAnnotations}, checkAnnotations},
	{"disk", []Kind{StoreFull}, checkDisks},
	{"clocks", []Kind{ClockSkew}, checkClocks},
	{"certificates", nil, checkCertificates},
	{"permissions", nil, checkPermissions},
	{"security", nil, checkSecurity},
}

// Diagnose runs the checks of `slimfaas doctor`. They cover all issues of Find, and add those that need each
// process's status.
func Diagnose(in *Installation, now time.Time) []Check {
	var results []Check
	for _, check := range checks {
		result := check.run(in, now)
		result.Name = check.name
		if in.IssuesUnknown && check.kinds != nil {
			result.Unchecked = append(result.Unchecked, "The edge's health check did not finish in time.")
		}
		var found []Issue
		for _, issue := range in.Issues {
			if slices.Contains(check.kinds, issue.Kind) {
				found = append(found, refineNoLeaderRemedy(in, issue))
			}
		}
		result.Issues = append(found, result.Issues...)
		results = append(results, result)
	}
	if check, ok := checkProxyNames(in); ok {
		results = append(results, check)
	}
	if len(in.AmbiguousNames) > 0 {
		results = append(results, checkDNSNames(in.AmbiguousNames))
	}
	if check, ok := checkServices(in); ok {
		results = append(results, check)
	}
	if check, ok := checkTCPPorts(in); ok {
		results = append(results, check)
	}
	return results
}

func (in *Installation) hasIssue(kind Kind) bool {
	return slices.ContainsFunc(in.Issues, func(issue Issue) bool { return issue.Kind == kind })
}

// reporting returns the processes of the given programs that reported a status, and sentences about those
// that did not.
func (in *Installation) reporting(programs ...Program) (processes []Process, unchecked []string) {
	var silent []string
	for _, program := range programs {
		count := 0
		for _, p := range in.Processes {
			if p.Program != program {
				continue
			}
			count++
			if p.Status != nil {
				processes = append(processes, p)
			} else {
				silent = append(silent, p.Name)
			}
		}
		if count == 0 {
			silent = append(silent, "any "+string(program))
		}
	}
	if len(silent) > 0 {
		unchecked = append(unchecked, fmt.Sprintf("No response from %s.",
			strings.Replace(joinNames(silent), " and ", " or ", 1)))
	}
	if in.SessionsUnknown && (slices.Contains(programs, Edge) || slices.Contains(programs, Scaler)) {
		unchecked = append(unchecked, "The queue could not list the edges and scalers, so some may be missing.")
	}
	return processes, unchecked
}

func checkQueue(in *Installation, _ time.Time) Check {
	running, silent := in.queueNodes()
	responding, total := len(running), len(running)+len(silent)
	check := Check{Summary: fmt.Sprintf("%d/%d nodes up, leader %s", responding, total, cmp.Or(in.QueueLeader, "unknown"))}
	// The edge's own view may be more recent than that of Find, or show a fault between it and a node.
	if (responding < total || in.QueueLeader == "") && !in.hasIssue(NodeDown) && !in.hasIssue(NoQueueLeader) {
		check.Unchecked = []string{"The edge could not reach every queue node, or an election is in progress."}
	}
	if check.Issues = findHistoryMismatch(in); len(check.Issues) == 0 { // different histories also have different states
		check.Issues = findStateMismatch(in)
	}
	for _, name := range in.NonVoters {
		check.Notes = append(check.Notes, Issue{
			Kind:     NonVoter,
			Severity: Note,
			Text:     fmt.Sprintf("Queue node %s is a non-voter.", name),
			Reason:   "It does not count towards the majority, so it does not help the queue survive a failure.",
			Remedy:   "If `queue add` or `queue replace` was interrupted, run the same command again.",
		})
	}
	return check
}

func checkScaler(in *Installation, _ time.Time) Check {
	check := Check{Summary: "leader " + cmp.Or(in.LeadingScaler, "unknown")}
	if !in.hasIssue(NoLeadingScaler) && !slices.ContainsFunc(in.Processes, func(p Process) bool {
		return p.Program == Scaler && p.Status != nil && p.Name == in.LeadingScaler
	}) {
		check.Unchecked = []string{"The leading scaler did not respond."}
	}
	return check
}

func checkFunctions(in *Installation, _ time.Time) Check {
	check := Check{Summary: fmt.Sprintf("%d ready, %d starting, %d asleep", in.Ready, in.Starting, in.Asleep)}
	if in.Paused > 0 {
		check.Summary += fmt.Sprintf(", %d paused", in.Paused)
	}
	if in.Stopped > 0 {
		check.Summary += fmt.Sprintf(", %d stopped", in.Stopped)
	}
	hangingIssues, hangingNotes := describeHangingSubscribers(in)
	check.Issues = append(findWakeLoops(in), hangingIssues...)
	check.Notes = slices.Concat(hangingNotes, describeVanishedFunctions(in), describeScalerNotes(in),
		describeAmbiguousShortNames(in.AmbiguousShortNames))
	if in.Asleep > 0 {
		check.Summary += " (sleeping functions are not tested)"
	}
	check.Notes = append(check.Notes, describeFailedStarts(in)...)
	if in.hasIssue(FunctionTableNotSynced) || in.hasIssue(NoLeadingScaler) || in.hasIssue(NoPlatform) {
		check.Unchecked = []string{"The edge has no current state of the replicas from a leading scaler."}
	}
	return check
}

func checkAsyncCalls(in *Installation, _ time.Time) Check {
	check := Check{Summary: "no dead letters"}
	check.Notes = slices.Concat(
		DescribeScarceKeys(in.Limits),
		DescribeUnreadStreams(in.UnreadStreams, in.Suggest),
		describeSharedStreams(in.SharedStreams, in.Suggest),
		describeRemovedFunctions(in),
		describeLeftoverNamespaces(in))
	if in.StoredStateUnknown || in.SessionsUnknown || in.hasIssue(NoQueueLeader) {
		check.Unchecked = []string{"The queue's leader did not respond."}
	}
	return check
}

// nameGroups collects the names of processes that share a finding, and remembers the order of the findings.
type nameGroups[K comparable] struct {
	keys  []K
	names map[K][]string
}

func (g *nameGroups[K]) add(key K, name string) {
	if g.names == nil {
		g.names = map[K][]string{}
	}
	if g.names[key] == nil {
		g.keys = append(g.keys, key)
	}
	g.names[key] = append(g.names[key], name)
}
