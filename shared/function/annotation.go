package function

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Annotations of a function. Names are case-sensitive. Unless noted, an annotation's meaning is documented at
// the corresponding field of Specification.
const (
	// AnnotationFunction, set to "true", declares a workload to be a function.
	AnnotationFunction                          = "SlimFaas/Function"
	AnnotationReplicasMin                       = "SlimFaas/ReplicasMin"
	AnnotationReplicasAtStart                   = "SlimFaas/ReplicasAtStart"
	AnnotationTimeoutSecondBeforeSetReplicasMin = "SlimFaas/TimeoutSecondBeforeSetReplicasMin"
	AnnotationNumberParallelRequest             = "SlimFaas/NumberParallelRequest"
	AnnotationNumberParallelRequestPerPod       = "SlimFaas/NumberParallelRequestPerPod"
	AnnotationReplicasStartAsSoonAsOne          = "SlimFaas/ReplicasStartAsSoonAsOneFunctionRetrieveARequest"
	AnnotationDependsOn                         = "SlimFaas/DependsOn"
	AnnotationSubscribeEvents                   = "SlimFaas/SubscribeEvents"
	AnnotationDefaultVisibility                 = "SlimFaas/DefaultVisibility"
	AnnotationPathsStartWithVisibility          = "SlimFaas/PathsStartWithVisibility"
	AnnotationDefaultTrust                      = "SlimFaas/DefaultTrust"
	AnnotationConfiguration                     = "SlimFaas/Configuration"
	AnnotationSchedule                          = "SlimFaas/Schedule"
	AnnotationScale                             = "SlimFaas/Scale"
	// Extensions: annotations that SlimFaas for .NET, the predecessor of this implementation, does not have.
	AnnotationHealth           = "SlimFaas/Health"
	AnnotationIdleCheck        = "SlimFaas/IdleCheck"
	AnnotationProbeEarly       = "SlimFaas/ProbeEarly"
	AnnotationStreamIdle       = "SlimFaas/StreamIdleTimeout"
	AnnotationPort             = "SlimFaas/Port"
	AnnotationWaitingPage      = "SlimFaas/WaitingPage"
	AnnotationNoWakePaths      = "SlimFaas/NoWakePaths"
	AnnotationNoWakeUserAgents = "SlimFaas/NoWakeUserAgents"
	AnnotationHost             = "SlimFaas/Host"
	AnnotationRequireKey       = "SlimFaas/RequireKey"
	AnnotationEventsWake       = "SlimFaas/EventsWake"
	AnnotationWakeOnDeploy     = "SlimFaas/WakeOnDeploy"
	AnnotationWakeGroup        = "SlimFaas/WakeGroup"
	AnnotationPreserveHost     = "SlimFaas/PreserveHost"
	AnnotationKeepPrefix       = "SlimFaas/KeepPrefix"
	AnnotationFixPaths         = "SlimFaas/FixPaths"
	AnnotationForwardPrefer    = "SlimFaas/ForwardPrefer"
	AnnotationAsyncPaths       = "SlimFaas/AsyncPaths"
	AnnotationAsyncExcept      = "SlimFaas/AsyncExcept"
	AnnotationMaxBodySize      = "SlimFaas/MaxBodySize"
	AnnotationSessionAffinity  = "SlimFaas/SessionAffinity"
	AnnotationCallerIdle       = "SlimFaas/CallerIdleTimeout"
	AnnotationCorsAllowOrigin  = "SlimFaas/CorsAllowOrigin"
	// Extensions for `slimfaas up`.
	AnnotationOwnHosts = "SlimFaas/OwnHosts"
	// Extensions for Kubernetes.
	AnnotationAllowVolumeDeletion = "SlimFaas/AllowVolumeDeletion"
	// Extensions for Docker, which have no field in Specification. SleepMode "pause" freezes an idle
	// container instead of stopping it. StopTimeoutSeconds is how long a stopping container has before it is
	// killed. CloneSharedVolumes allows several replicas of a container with a writable volume, which they
	// then share.
	AnnotationSleepMode          = "SlimFaas/SleepMode"
	AnnotationStopTimeoutSeconds = "SlimFaas/StopTimeoutSeconds"
	AnnotationCloneSharedVolumes = "SlimFaas/CloneSharedVolumes"

	// Extensions that limit concurrent sync calls.
	AnnotationNumberParallelRequestSync       = "SlimFaas/NumberParallelRequestSync"
	AnnotationNumberParallelRequestPerPodSync = "SlimFaas/NumberParallelRequestPerPodSync"

	annotationPrefix = "SlimFaas/"
)

// functionKeys are the annotations of a function, which are suggested for an unknown key. keysReadElsewhere
// are read by other packages (jobs, Docker) and cause no warning.
var (
	functionKeys = []string{
		AnnotationFunction, AnnotationReplicasMin, AnnotationReplicasAtStart, AnnotationTimeoutSecondBeforeSetReplicasMin,
		AnnotationNumberParallelRequest, AnnotationNumberParallelRequestPerPod, AnnotationReplicasStartAsSoonAsOne,
		AnnotationDependsOn, AnnotationSubscribeEvents, AnnotationDefaultVisibility, AnnotationPathsStartWithVisibility,
		AnnotationDefaultTrust, AnnotationConfiguration, AnnotationSchedule, AnnotationScale, AnnotationHealth,
		AnnotationProbeEarly, AnnotationPort, AnnotationStreamIdle, AnnotationIdleCheck,
		AnnotationWaitingPage, AnnotationNoWakePaths, AnnotationNoWakeUserAgents, AnnotationHost, AnnotationRequireKey,
		AnnotationEventsWake, AnnotationWakeGroup,
		AnnotationNumberParallelRequestSync, AnnotationNumberParallelRequestPerPodSync, AnnotationWakeOnDeploy,
		AnnotationPreserveHost, AnnotationKeepPrefix, AnnotationFixPaths, AnnotationForwardPrefer, AnnotationAsyncPaths,
		AnnotationAsyncExcept, AnnotationMaxBodySize, AnnotationSessionAffinity,
		AnnotationAllowVolumeDeletion, AnnotationExclusiveGroup, AnnotationExclusiveMinStay, AnnotationExclusiveMaxWait,
		AnnotationCallerIdle, AnnotationOwnHosts, AnnotationCorsAllowOrigin,
		AnnotationListen, AnnotationTCPAllowFrom, AnnotationTCPWakeOnData, AnnotationTCPProxyProtocol,
		AnnotationSubscribeStream, AnnotationStreamMaxAge, AnnotationStreamMaxLength,
		AnnotationIdleTimeout, AnnotationSchedules,
		AnnotationMinIdleReplicas, AnnotationMinActiveReplicas, AnnotationAdmission,
	}
	keysReadElsewhere = []string{
		"SlimFaas/Job", "SlimFaas/JobImagesWhitelist", "SlimFaas/NumberParallelJob",
		AnnotationSleepMode, AnnotationStopTimeoutSeconds, AnnotationCloneSharedVolumes,
		"SlimFaas/Namespace", "SlimFaas/template", "SlimFaas/PublishedPorts", "SlimFaas/TtlSecondsAfterFinished",
		"SlimFaas/Autoscaler",
	}
)

// IsFunction reports whether the annotations declare a function at all.
func IsFunction(annotations map[string]string) bool {
	isFunction, _ := userinput.Bool(annotations[AnnotationFunction])
	return isFunction
}

// DiagnoseFunctionAnnotation explains why the annotations do not declare a function although they seem meant
// to: SlimFaas/Function has an invalid value, or the wrong case or separator. Otherwise it returns "".
func DiagnoseFunctionAnnotation(annotations map[string]string) string {
	if text, present := annotations[AnnotationFunction]; present {
		if _, valid := userinput.Bool(text); valid {
			return ""
		}
		return fmt.Sprintf(`%s=%q must be "true" or "false"`, AnnotationFunction, abbreviate(text))
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if IsSlimFaasKey(key) && foldKey(key) == foldKey(AnnotationFunction) {
			return key + " must be spelled " + AnnotationFunction
		}
	}
	return ""
}

// Parse parses the annotations of the named function and reports all problems at once. The specification is
// usable even with problems: an invalid value is replaced by its default, except that visibility falls back
// to Private and trust to Untrusted, so that a typo never grants access. For the same reason, a near miss of
// an access annotation restricts the function. Other unknown keys are ignored; see Warnings.
func Parse(name string, annotations map[string]string) (Specification, Problems) {
	var diag diagnostics
	spec := parseSpecification(name, annotations, &diag)
	return spec, diag.allProblems()
}

// Warnings returns one line for each non-fatal mistake in the annotations of the named function, such as a
// removed key or an unknown key or field, for which it suggests the closest match.
func Warnings(name string, annotations map[string]string) []string {
	_, diag := diagnose(name, annotations)
	for _, problem := range diag.tolerated {
		diag.addWarning("%s", problem)
	}
	return diag.warnings
}

// diagnose parses the annotations, and also looks at the unknown keys.
func diagnose(name string, annotations map[string]string) (Specification, *diagnostics) {
	var diag diagnostics
	// Restrictions come first, because the number of warnings is limited and some views show only one.
	ignoredKeys := annotationSet{annotations, &diag}.warnAboutRestrictingKeys()
	spec := parseSpecification(name, annotations, &diag)
	for _, key := range ignoredKeys {
		diag.warnAboutIgnoredKey(key)
	}
	return spec, &diag
}

func parseSpecification(name string, annotations map[string]string, diag *diagnostics) Specification {
	if !ValidName(name) {
		diag.addProblem("name", name, "lowercase letters, digits, '_', '.' and '-', beginning and ending with a letter, "+
			"digit or '_', at most 253 characters; on Docker, set the label app to such a name")
	}
	// The reader's method whole reads an integer, and word reads an enum. Their second argument is the
	// default, and the last argument of atLeast is the unit, if any.
	reader := annotationSet{annotations, diag}
	spec := Default()
	reader.readMinimums(&spec)
	spec.TimeoutSecondBeforeSetReplicasMin = reader.readIdleTimeout(spec.TimeoutSecondBeforeSetReplicasMin)
	spec.NumberParallelRequest = reader.whole(AnnotationNumberParallelRequest, spec.NumberParallelRequest, atLeast(1, ""))
	spec.NumberParallelRequestPerPod = reader.whole(AnnotationNumberParallelRequestPerPod,
		spec.NumberParallelRequestPerPod,
		atLeast(1, ""))
	spec.NumberParallelRequestSync = reader.whole(AnnotationNumberParallelRequestSync, 0, atLeast(0, ""))
	spec.NumberParallelRequestPerPodSync = reader.whole(AnnotationNumberParallelRequestPerPodSync, 0, atLeast(0, ""))
	spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = reader.boolean(AnnotationReplicasStartAsSoonAsOne, false)
	spec.DependsOn = reader.stringList(AnnotationDependsOn)
	spec.DefaultVisibility = reader.readDefaultVisibility()
	spec.DefaultTrust = reader.readDefaultTrust()
	spec.SubscribeEvents, spec.EventsWithoutPrefix = reader.readSubscriptions(spec.DefaultVisibility)
	var allRulesUnderstood bool
	spec.PathsStartWithVisibility, allRulesUnderstood = reader.pathRules()
	if !allRulesUnderstood {
		spec.DefaultVisibility = Private
		spec.HasUnclearRules = true
	}
	spec.ProbeEarly = reader.boolean(AnnotationProbeEarly, true)
	if text, ok := reader.text(AnnotationHealth); ok {
		if root, ok := parseJSONAnnotation(AnnotationHealth, text, diag); ok {
			health := readHealth(root)
			spec.Health = &health
		}
	}
	spec.IdleCheck = reader.readIdleCheck()
	spec.Port = reader.whole(AnnotationPort, 0, bounds{1, 65535, ""})
	spec.WaitingPage = reader.boolean(AnnotationWaitingPage, false)
	spec.NoWakePaths, spec.NoWakePathStatuses, spec.NoWakeHeaders = reader.readNoWakePaths()
	spec.NoWakeUserAgents, spec.NoWakeStatuses = reader.readNoWakeUserAgents()
	spec.Hosts, spec.HostPaths = reader.readHosts()
	spec.HasOwnHost = len(reader.stringList(AnnotationHost)) > 0
	reader.readPorts(&spec)
	reader.readStreams(&spec)
	if !allRulesUnderstood {
		spec.makeSubscriptionsPrivate() // publishers choose the path, and DefaultVisibility does not bind them
	}
	spec.OwnHosts = reader.readOwnHosts()
	spec.CorsAllowOrigin = strings.Join(reader.stringList(AnnotationCorsAllowOrigin), ",")
	spec.PreserveHost = reader.boolean(AnnotationPreserveHost, false)
	spec.KeepPrefix = reader.boolean(AnnotationKeepPrefix, false)
	spec.FixPaths = reader.boolean(AnnotationFixPaths, false)
	if spec.KeepPrefix && spec.FixPaths {
		reader.diag.addWarning(
			"%s has no effect together with %s: the function receives full paths and responds with full paths",
			AnnotationFixPaths, AnnotationKeepPrefix)
	}
	spec.ForwardPrefer = reader.boolean(AnnotationForwardPrefer, false)
	spec.AsyncPaths, spec.AsyncStatuses = reader.readAsyncPaths()
	if len(spec.AsyncPaths) > 0 && !spec.hasOwnHTTPAddress() {
		reader.diag.addWarning("%s applies only to calls by host name, and the function has none (%s) and no HTTP port",
			AnnotationAsyncPaths, AnnotationHost)
	}
	spec.AsyncExcept = reader.readFilters(AnnotationAsyncExcept)
	if len(spec.AsyncExcept) > 0 && len(spec.AsyncPaths) == 0 {
		reader.diag.addWarning("%s has no effect: it lists exceptions to %s, which is not set",
			AnnotationAsyncExcept, AnnotationAsyncPaths)
	}
	spec.MaxBodySize = reader.readSize(AnnotationMaxBodySize)
	spec.SessionAffinity = reader.readSessionAffinity()
	spec.StreamIdleTimeout = reader.readDuration(AnnotationStreamIdle)
	if d, ok := userinput.Duration(reader.values[AnnotationCallerIdle], time.Second); ok && d == 0 {
		spec.CallerIdleTimeout = NoTimeout
	} else {
		spec.CallerIdleTimeout = reader.readDuration(AnnotationCallerIdle)
	}
	spec.EventsWake = reader.boolean(AnnotationEventsWake, false)
	spec.WakeOnDeploy = reader.boolean(AnnotationWakeOnDeploy, false)
	spec.AllowVolumeDeletion = reader.boolean(AnnotationAllowVolumeDeletion, false)
	spec.RequireKey, spec.KeyHolders = reader.readRequireKey()
	reader.failClosedOnMistypedKeys(&spec)
	reader.dropRefusedPorts(&spec)
	if text, ok := reader.text(AnnotationConfiguration); ok {
		readConfiguration(text, &spec, diag)
	}
	if text, ok := reader.text(AnnotationSchedule); ok {
		spec.Schedule = readSchedule(text, spec.TimeoutSecondBeforeSetReplicasMin, diag)
	}
	followsDemand := true
	if text, ok := reader.text(AnnotationScale); ok {
		spec.Scale, followsDemand = readScale(text, diag)
		if scale := spec.Scale; scale != nil && scale.Target != nil && scale.ReplicaMax != nil &&
			*scale.ReplicaMax < max(spec.ReplicasMin, 1) {
			diag.addProblem(AnnotationScale+".ReplicaMax", strconv.Itoa(*scale.ReplicaMax), "at least 1 and %s, which is %d",
				spec.ReplicasMinKey(), spec.ReplicasMin)
		}
	}
	spec.ScheduledCalls = reader.readScheduledCalls(spec.TCPOnly)
	spec.WakeGroup = reader.readWakeGroup()
	spec.Group = reader.readGroup(&spec)
	reader.applyAdmission(&spec, followsDemand)
	return spec
}

func (a annotationSet) readDefaultVisibility() Visibility {
	return Visibility(a.word(AnnotationDefaultVisibility, int(Public), int(Private), "Public", "Private"))
}

func (a annotationSet) readDefaultTrust() Trust {
	return Trust(a.word(AnnotationDefaultTrust, int(Trusted), int(Untrusted), "Trusted", "Untrusted"))
}

// ValidName reports whether name is a valid function name: ^[a-z0-9_]([a-z0-9._-]{0,251}[a-z0-9_])?$.
func ValidName(name string) bool {
	if len(name) == 0 || len(name) > 253 {
		return false
	}
	for i := range len(name) {
		c := name[i]
		isInterior := i > 0 && i < len(name)-1
		if !((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_' || (isInterior && (c == '.' || c == '-'))) {
			return false
		}
	}
	return true
}
