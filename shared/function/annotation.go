package function

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// Annotations of a function. Names are case-sensitive.
const (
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
	// Ours.
	AnnotationHealth           = "SlimFaas/Health"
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
	AnnotationPreserveHost     = "SlimFaas/PreserveHost"
	AnnotationKeepPrefix       = "SlimFaas/KeepPrefix"
	AnnotationFixPaths         = "SlimFaas/FixPaths"
	AnnotationAsyncPaths       = "SlimFaas/AsyncPaths"
	AnnotationAsyncExcept      = "SlimFaas/AsyncExcept"
	AnnotationMaxBodySize      = "SlimFaas/MaxBodySize"
	AnnotationSessionAffinity  = "SlimFaas/SessionAffinity"
	AnnotationCallerIdle       = "SlimFaas/CallerIdleTimeout"
	// Ours, read under `slimfaas up`.
	AnnotationOwnHosts        = "SlimFaas/OwnHosts"
	AnnotationCorsAllowOrigin = "SlimFaas/CorsAllowOrigin"
	// Ours, read where Kubernetes runs the functions.
	AnnotationAllowVolumeDeletion = "SlimFaas/AllowVolumeDeletion"
	// Ours, read where Docker runs the functions.
	AnnotationSleepMode          = "SlimFaas/SleepMode"
	AnnotationStopTimeoutSeconds = "SlimFaas/StopTimeoutSeconds"
	AnnotationCloneSharedVolumes = "SlimFaas/CloneSharedVolumes"

	AnnotationNumberParallelRequestSync       = "SlimFaas/NumberParallelRequestSync"
	AnnotationNumberParallelRequestPerPodSync = "SlimFaas/NumberParallelRequestPerPodSync"

	annotationPrefix = "SlimFaas/"
)

// functionKeys can be meant by a key that is not known; otherKeys are read elsewhere (jobs, Docker) and no reason to warn.
var (
	functionKeys = []string{
		AnnotationFunction, AnnotationReplicasMin, AnnotationReplicasAtStart, AnnotationTimeoutSecondBeforeSetReplicasMin,
		AnnotationNumberParallelRequest, AnnotationNumberParallelRequestPerPod, AnnotationReplicasStartAsSoonAsOne,
		AnnotationDependsOn, AnnotationSubscribeEvents, AnnotationDefaultVisibility, AnnotationPathsStartWithVisibility,
		AnnotationDefaultTrust, AnnotationConfiguration, AnnotationSchedule, AnnotationScale, AnnotationHealth, AnnotationProbeEarly, AnnotationPort, AnnotationStreamIdle,
		AnnotationWaitingPage, AnnotationNoWakePaths, AnnotationNoWakeUserAgents, AnnotationHost, AnnotationRequireKey, AnnotationEventsWake,
		AnnotationNumberParallelRequestSync, AnnotationNumberParallelRequestPerPodSync, AnnotationWakeOnDeploy,
		AnnotationPreserveHost, AnnotationKeepPrefix, AnnotationFixPaths, AnnotationAsyncPaths,
		AnnotationAsyncExcept, AnnotationMaxBodySize, AnnotationSessionAffinity,
		AnnotationAllowVolumeDeletion,
		AnnotationCallerIdle, AnnotationOwnHosts, AnnotationCorsAllowOrigin,
	}
	// notBuilt are the original's, of its durable streams.
	notBuilt  = []string{"SlimFaas/SubscribeStream", "SlimFaas/StreamMaxLength", "SlimFaas/StreamMaxAge"}
	otherKeys = []string{
		"SlimFaas/Job", "SlimFaas/JobImagesWhitelist", "SlimFaas/NumberParallelJob", "SlimFaas/Schedules",
		AnnotationSleepMode, AnnotationStopTimeoutSeconds, AnnotationCloneSharedVolumes,
		"SlimFaas/Namespace", "SlimFaas/template", "SlimFaas/PublishedPorts", "SlimFaas/TtlSecondsAfterFinished", "SlimFaas/Autoscaler",
	}
)

// IsFunction reports whether the annotations declare a function at all.
func IsFunction(annotations map[string]string) bool {
	is, _ := typed.Truth(annotations[AnnotationFunction])
	return is
}

// Unclear says why annotations make no function though somebody seems to have meant one. "": they do, or nobody did.
func Unclear(annotations map[string]string) string {
	if text, given := annotations[AnnotationFunction]; given {
		if _, clear := typed.Truth(text); clear {
			return ""
		}
		return fmt.Sprintf(`%s=%q is neither "true" nor "false"`, AnnotationFunction, shorten(text))
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if strings.EqualFold(key, AnnotationFunction) {
			return key + " has to be written " + AnnotationFunction
		}
	}
	return ""
}

// Parse reads every annotation of the function called name and reports all problems at once. The specification is usable even
// then: what cannot be read has its default, except that an unreadable visibility is Private and an unreadable trust is
// Untrusted: a typo must not open a door. Keys that are no annotation of ours are ignored (see Warnings).
func Parse(name string, annotations map[string]string) (Specification, Problems) {
	var r report
	spec := read(name, annotations, &r)
	return spec, r.all()
}

// Warnings is what is odd about the annotations of the function called name and stops nothing, one line each: keys and members
// that are not known (with the one that was probably meant) and removed ones.
func Warnings(name string, annotations map[string]string) []string {
	var r report
	read(name, annotations, &r)
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		switch {
		case len(key) < len(annotationPrefix) || !strings.EqualFold(key[:len(annotationPrefix)], annotationPrefix):
		case slices.Contains(functionKeys, key) || slices.Contains(otherKeys, key):
		case slices.Contains(notBuilt, key):
			r.warn("%s is ignored: durable streams are not built yet; %s hears events that are not stored", key, AnnotationSubscribeEvents)
		case key == "SlimFaas/ExcludeDeploymentsFromVisibilityPrivate":
			r.warn("%s was removed from SlimFaas and is ignored; put %s: Untrusted on the deployments it lists", key, AnnotationDefaultTrust)
		default:
			if near := typed.Nearest(key, functionKeys); near != "" {
				r.warn("%s is not known and ignored; did you mean %s?", shorten(key), near)
			} else {
				r.warn("%s is not known and ignored", shorten(key))
			}
		}
	}
	return r.warnings
}

func read(name string, annotations map[string]string, r *report) Specification {
	if !ValidName(name) {
		r.problem("name", name, "lower-case letters, digits, '_', '.' and '-', beginning and ending with a letter, digit or '_', at most 253 characters; on Docker, add a label app with such a name")
	}
	a := annotationSet{annotations, r}
	spec := Default()
	spec.ReplicasMin = a.whole(AnnotationReplicasMin, spec.ReplicasMin, atLeast(0, ""))
	spec.ReplicasAtStart = a.whole(AnnotationReplicasAtStart, spec.ReplicasAtStart, atLeast(0, ""))
	spec.TimeoutSecondBeforeSetReplicasMin = a.whole(AnnotationTimeoutSecondBeforeSetReplicasMin, spec.TimeoutSecondBeforeSetReplicasMin, atLeast(0, "seconds"))
	spec.NumberParallelRequest = a.whole(AnnotationNumberParallelRequest, spec.NumberParallelRequest, atLeast(1, ""))
	spec.NumberParallelRequestPerPod = a.whole(AnnotationNumberParallelRequestPerPod, spec.NumberParallelRequestPerPod, atLeast(1, ""))
	spec.NumberParallelRequestSync = a.whole(AnnotationNumberParallelRequestSync, 0, atLeast(0, ""))
	spec.NumberParallelRequestPerPodSync = a.whole(AnnotationNumberParallelRequestPerPodSync, 0, atLeast(0, ""))
	spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = a.boolean(AnnotationReplicasStartAsSoonAsOne, false)
	spec.DependsOn = a.names(AnnotationDependsOn)
	spec.DefaultVisibility = Visibility(a.word(AnnotationDefaultVisibility, int(Public), int(Private), "Public", "Private"))
	spec.DefaultTrust = Trust(a.word(AnnotationDefaultTrust, int(Trusted), int(Untrusted), "Trusted", "Untrusted"))
	spec.SubscribeEvents = a.subscriptions(spec.DefaultVisibility)
	var whole bool
	spec.PathsStartWithVisibility, whole = a.pathRules()
	if !whole {
		spec.DefaultVisibility = Private
	}
	spec.ProbeEarly = a.boolean(AnnotationProbeEarly, true)
	if text, ok := a.text(AnnotationHealth); ok {
		if root, ok := document(AnnotationHealth, text, r); ok {
			health := readHealth(root)
			spec.Health = &health
		}
	}
	spec.Port = a.whole(AnnotationPort, 0, bounds{1, 65535, ""})
	spec.WaitingPage = a.boolean(AnnotationWaitingPage, false)
	spec.NoWakePaths = a.quietPaths()
	spec.NoWakeUserAgents, spec.NoWakeStatuses = a.agents()
	spec.Hosts = a.hosts()
	spec.OwnHosts = a.ownHosts()
	spec.CorsAllowOrigin = strings.Join(a.names(AnnotationCorsAllowOrigin), ",")
	spec.PreserveHost = a.boolean(AnnotationPreserveHost, false)
	spec.KeepPrefix = a.boolean(AnnotationKeepPrefix, false)
	spec.FixPaths = a.boolean(AnnotationFixPaths, false)
	if spec.KeepPrefix && spec.FixPaths {
		a.report.warn("%s is without effect beside %s: the function is sent whole paths, and answers with them", AnnotationFixPaths, AnnotationKeepPrefix)
	}
	spec.AsyncPaths, spec.AsyncStatuses = a.asyncPaths()
	if len(spec.AsyncPaths) > 0 && len(spec.Hosts) == 0 {
		a.report.warn("%s is for calls by a host name of the function's own, and there is none (%s)", AnnotationAsyncPaths, AnnotationHost)
	}
	spec.AsyncExcept = a.filters(AnnotationAsyncExcept)
	if len(spec.AsyncExcept) > 0 && len(spec.AsyncPaths) == 0 {
		a.report.warn("%s names exceptions of %s, which names no path", AnnotationAsyncExcept, AnnotationAsyncPaths)
	}
	spec.MaxBodySize = a.size(AnnotationMaxBodySize)
	spec.SessionAffinity = a.affinity()
	spec.StreamIdleTimeout = a.duration(AnnotationStreamIdle)
	if d, ok := typed.Duration(a.values[AnnotationCallerIdle], time.Second); ok && d == 0 {
		spec.CallerIdleTimeout = Never
	} else {
		spec.CallerIdleTimeout = a.duration(AnnotationCallerIdle)
	}
	spec.EventsWake = a.boolean(AnnotationEventsWake, false)
	spec.WakeOnDeploy = a.boolean(AnnotationWakeOnDeploy, false)
	spec.AllowVolumeDeletion = a.boolean(AnnotationAllowVolumeDeletion, false)
	spec.RequireKey, spec.KeyHolders = a.requireKey()
	if text, ok := a.text(AnnotationConfiguration); ok {
		spec.Configuration = readConfiguration(text, r)
	}
	if text, ok := a.text(AnnotationSchedule); ok {
		spec.Schedule = readSchedule(text, r)
	}
	if text, ok := a.text(AnnotationScale); ok {
		spec.Scale = readScale(text, r)
		if scale := spec.Scale; scale != nil && scale.Target != nil && scale.ReplicaMax != nil && *scale.ReplicaMax < max(spec.ReplicasMin, 1) {
			r.problem(AnnotationScale+".ReplicaMax", strconv.Itoa(*scale.ReplicaMax), "at least 1 and %s, which is %d", AnnotationReplicasMin, spec.ReplicasMin)
		}
	}
	return spec
}

// annotationSet reads single values. A blank value is an absent one.
type annotationSet struct {
	values map[string]string
	report *report
}

func (a annotationSet) text(key string) (string, bool) {
	value := typed.Text(strings.ToValidUTF8(a.values[key], "\uFFFD"))
	return value, value != ""
}

// whole reads as .NET does: blanks around and a sign are allowed, 32 bits. A time may also have a unit.
func (a annotationSet) whole(key string, def int, b bounds) int {
	text, ok := a.text(key)
	if !ok {
		return def
	}
	n, ok := b.parse(text)
	if !ok {
		a.report.problem(key, text, "%v", b)
		return def
	}
	return n
}

func (a annotationSet) boolean(key string, def bool) bool {
	text, ok := a.text(key)
	if !ok {
		return def
	}
	value, ok := typed.Truth(text)
	if !ok {
		a.report.problem(key, text, "true or false")
		return def
	}
	return value
}

// word is the index of the word, or of the number, that the annotation gives. One that is neither closes, and breaks nothing.
func (a annotationSet) word(key string, def, closed int, words ...string) int {
	text, ok := a.text(key)
	if !ok {
		return def
	}
	if i := wordIndex(text, words...); i >= 0 {
		return i
	}
	a.report.warn("%s=%q is taken for %s: expected %s", key, shorten(text), words[closed], strings.Join(words, " or "))
	return closed
}

// wordIndex matches without case, or a number as the original's enums do; -1: neither.
func wordIndex(text string, words ...string) int {
	text = strings.TrimSpace(text)
	for i, word := range words {
		if strings.EqualFold(text, word) {
			return i
		}
	}
	if n, err := strconv.ParseInt(text, 10, 32); err == nil && n >= 0 && int(n) < len(words) {
		return int(n)
	}
	return -1
}

// items are those of a list, however people part them. False: there were too many, and some are left out.
func (a annotationSet) items(key string) ([]string, bool) {
	text, _ := a.text(key)
	items := typed.List(text, itemWithSemicolon[key])
	if len(items) > maxItems {
		a.report.problem(key, text, "at most %d items", maxItems)
		return items[:maxItems], false
	}
	return items, true
}

// itemWithSemicolon says for lists whose items may have a semicolon whether a text is one item: the parameters of a path, as in
// /orders;v=2, and any name of an event.
var itemWithSemicolon = map[string]func(string) bool{
	AnnotationPathsStartWithVisibility: withParameters,
	AnnotationNoWakePaths:              withParameters,
	AnnotationAsyncPaths:               withParameters,
	AnnotationAsyncExcept:              withParameters,
	AnnotationSubscribeEvents:          func(string) bool { return true },
}

func withParameters(item string) bool {
	_, rest, _ := strings.Cut(item, ";")
	for parameter := range strings.SplitSeq(rest, ";") {
		if name, _, ok := strings.Cut(parameter, "="); !ok || name == "" || strings.ContainsAny(parameter, ":/") {
			return false
		}
	}
	return true
}

func (a annotationSet) names(key string) []string {
	names, _ := a.items(key)
	if len(names) > 0 && strings.HasPrefix(names[0], "[") {
		a.report.warn("%s is a list, and no JSON array of texts: write name,name", key)
	}
	return names
}

// prefixed takes the visibility off an item `Public:rest` or `Private:rest`. False: the item begins with neither.
func prefixed(item string) (rest string, v Visibility, ok bool) {
	prefix, rest, found := strings.Cut(item, ":")
	if !found {
		return "", 0, false
	}
	i := wordIndex(prefix, "Public", "Private")
	return strings.TrimSpace(rest), Visibility(i), i >= 0
}

// subscriptions differs from upstream in one way: a prefix that is no visibility belongs to the event's name, where upstream drops
// it. Events of S3 (`s3:ObjectCreated:Put`), URNs and Redis' keyspace all have names with colons.
func (a annotationSet) subscriptions(def Visibility) []Subscription {
	items, _ := a.items(AnnotationSubscribeEvents)
	var all []Subscription
	for _, item := range items {
		name, v, ok := prefixed(item)
		if !ok {
			name, v = item, def
			a.misspelt(item)
		}
		if name == "" {
			a.report.warn("%s: %q names no event", AnnotationSubscribeEvents, shorten(item))
			continue
		}
		all = append(all, Subscription{Name: name, Visibility: v})
	}
	return all
}

// misspelt warns of a subscription such as `Privat:news`: its writer probably meant a visibility.
func (a annotationSet) misspelt(subscription string) {
	prefix, rest, found := strings.Cut(subscription, ":")
	if !found {
		return
	}
	if near := typed.Nearest(strings.TrimSpace(prefix), []string{"Public", "Private"}); near != "" {
		a.report.warn("%s: %q is read as the whole name of the event, because %q is neither Public nor Private; did you mean %s:%s?",
			AnnotationSubscribeEvents, shorten(subscription), prefix, near, shorten(strings.TrimSpace(rest)))
	}
}

// hosts are kept as they are compared: in lower case. A name that cannot be used is left out; the function works by
// the others.
func (a annotationSet) hosts() []string {
	var hosts []string
	for _, item := range a.names(AnnotationHost) {
		host, ok := typed.Host(item)
		if !ok {
			a.ignoredHost(item, "host names, as in app.example.com or *.example.com")
			continue
		}
		if ReservedHost(host) {
			a.ignoredHost(item, "a name that is nobody else's: no address, no single label, "+
				"and none in a cluster (*.svc, *.cluster.local)")
			continue
		}
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// ownHosts reads SlimFaas/OwnHosts. Invalid names are skipped with a warning.
func (a annotationSet) ownHosts() []string {
	var hosts []string
	for _, item := range a.names(AnnotationOwnHosts) {
		host, ok := ParseOwnHost(item)
		if !ok {
			a.report.warn("%s: the name %q is ignored: expected host names without wildcards, as in faas.example.com",
				AnnotationOwnHosts, shorten(item))
			continue
		}
		hosts = append(hosts, host)
	}
	return hosts
}

func (a annotationSet) ignoredHost(name, want string) {
	a.report.warn("%s: the name %q is ignored: expected %s", AnnotationHost, shorten(name), want)
}

// requireKey is true, false, or the names of those whose keys open the function. What cannot be read closes it.
func (a annotationSet) requireKey() (required bool, holders []string) {
	holders = a.names(AnnotationRequireKey)
	if len(holders) != 1 {
		return len(holders) > 0, holders
	}
	switch value, ok := typed.Truth(holders[0]); {
	case !ok:
	case value:
		return true, nil
	case strings.EqualFold(holders[0], "false"):
		return false, nil
	default:
		a.report.warn("%s: %q is taken for the name of a holder, and nobody else may call; to ask for no key, write false", AnnotationRequireKey, holders[0])
	}
	return true, holders
}

// quietPaths are starts of paths, kept as they are compared: normalised. They may have a kind of requests before them.
func (a annotationSet) quietPaths() []string {
	const key = AnnotationNoWakePaths
	var paths []string
	for _, item := range a.names(key) {
		kind := ""
		if isKind(item) {
			cut := strings.IndexByte(item, ':') + 1
			kind, item = item[:cut], item[cut:]
		}
		if path := a.path(key, item); path != "" || item == "/" {
			paths = append(paths, kind+path)
		}
	}
	return paths
}

// path is the start of a path as it is compared. Empty: it is every path, or none, which gets a warning.
func (a annotationSet) path(key, item string) string {
	path := NormalizePath(item)
	if path == "" && item != "/" {
		a.report.warn("%s: %q names no path; \"/\" is every path", key, shorten(item))
	}
	return path
}

// asyncPaths are starts of paths, normalised, some with the status that their callers read.
func (a annotationSet) asyncPaths() (paths []string, statuses map[string]int) {
	for _, item := range a.names(AnnotationAsyncPaths) {
		item, status := a.status(AnnotationAsyncPaths, item)
		path := a.path(AnnotationAsyncPaths, item)
		if path == "" && item != "/" {
			continue
		}
		paths = append(paths, path)
		statuses = with(statuses, path, status)
	}
	return paths, statuses
}

// agents are parts of User-Agent headers, some with the status that they read while the function sleeps.
func (a annotationSet) agents() (parts []string, statuses map[string]int) {
	for _, item := range a.names(AnnotationNoWakeUserAgents) {
		part, status := a.status(AnnotationNoWakeUserAgents, item)
		parts = append(parts, part)
		statuses = with(statuses, part, status)
	}
	return parts, statuses
}

func with(statuses map[string]int, name string, status int) map[string]int {
	if status == 0 {
		return statuses
	}
	if statuses == nil {
		statuses = map[string]int{}
	}
	statuses[name] = status
	return statuses
}

// status takes the status off an item such as /hooks=200: what a caller reads. 0: there is none. Only one that says
// yes can be one.
func (a annotationSet) status(key, item string) (rest string, status int) {
	i := strings.LastIndexByte(item, '=')
	if i < 1 || len(item)-i != 4 {
		return item, 0
	}
	status, err := strconv.Atoi(item[i+1:])
	switch {
	case err != nil:
		return item, 0
	case status < 200 || status > 299:
		a.report.warn("%s: %q is read as a whole, because only a status from 200 to 299 has a meaning behind =",
			key, shorten(item))
		return item, 0
	}
	return strings.TrimSpace(item[:i]), status
}

// filters are written as /path, ?parameter, ?parameter=value, /path?parameter or header:name=value.
func (a annotationSet) filters(key string) []RequestFilter {
	var all []RequestFilter
	for _, item := range a.names(key) {
		var f RequestFilter
		kind, rest, named := strings.Cut(item, ":")
		if named && strings.EqualFold(strings.TrimSpace(kind), "header") {
			f.Header, f.Value, _ = strings.Cut(rest, "=")
		} else {
			path, query, _ := strings.Cut(item, "?")
			f.Path = NormalizePath(path)
			f.Query, f.Value, _ = strings.Cut(query, "=")
		}
		f.Header, f.Value = strings.TrimSpace(f.Header), strings.TrimSpace(f.Value)
		if f.Path+f.Query+f.Header == "" {
			a.report.problem(key, item, "a path, a parameter of the query or a header, "+
				"as in /hooks/check, ?validationToken or header:aeg-event-type=SubscriptionValidation")
			continue
		}
		all = append(all, f)
	}
	return all
}

// affinity is cookie, client, or header: and the name of a header.
func (a annotationSet) affinity() string {
	text, ok := a.text(AnnotationSessionAffinity)
	if !ok {
		return ""
	}
	kind, header, named := strings.Cut(strings.TrimSpace(text), ":")
	kind, header = strings.ToLower(kind), strings.TrimSpace(header)
	switch {
	case !named && (kind == "cookie" || kind == "client"):
		return kind
	case kind == "header" && header != "" && strings.Trim(strings.ToLower(header), "abcdefghijklmnopqrstuvwxyz0123456789-") == "":
		return kind + ":" + header
	}
	a.report.problem(AnnotationSessionAffinity, text, "cookie, client, or header: and the name of a header, as in header:Mcp-Session-Id")
	return ""
}

// size in bytes, written as Kubernetes writes quantities: 500000, 64Mi, 2Gi, 1.5G. 0: the annotation is absent or unreadable.
func (a annotationSet) size(key string) int64 {
	text, ok := a.text(key)
	if !ok {
		return 0
	}
	size, ok := typed.Size(text)
	if !ok || size == 0 {
		a.report.problem(key, text, "a size above 0 in bytes, as in 500000, 64Mi or 2Gi")
	}
	return size
}

// duration is written as in 90s, 10m or 1h30m, or as a number of seconds. 0: the annotation is absent or unreadable.
func (a annotationSet) duration(key string) time.Duration {
	text, ok := a.text(key)
	if !ok {
		return 0
	}
	d, ok := typed.Duration(text, time.Second)
	if !ok || d < time.Second {
		a.report.problem(key, text, "a time of a second or more, as in 90s, 10m or 1h30m")
		return 0
	}
	return d
}

// ValidName reports whether name can be a function's key: ^[a-z0-9_]([a-z0-9._-]{0,251}[a-z0-9_])?$.
func ValidName(name string) bool {
	if len(name) == 0 || len(name) > 253 {
		return false
	}
	for i := range len(name) {
		c := name[i]
		inner := i > 0 && i < len(name)-1
		if !(c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '_' || inner && (c == '.' || c == '-')) {
			return false
		}
	}
	return true
}
