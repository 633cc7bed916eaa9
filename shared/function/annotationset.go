package function

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// annotationSet reads individual annotations and reports invalid ones. A blank value counts as absent.
type annotationSet struct {
	values map[string]string
	diag   *diagnostics
}

// text returns the trimmed value of an annotation, and false if it is absent or blank.
func (a annotationSet) text(key string) (string, bool) {
	value := userinput.Unquote(strings.ToValidUTF8(a.values[key], "\uFFFD"))
	return value, value != ""
}

// whole reads a whole-number (32-bit integer) annotation, and returns defaultValue if it is absent or
// invalid. As in .NET, surrounding whitespace and a sign are allowed. If b has a time unit, a duration such
// as "5m" is accepted too.
func (a annotationSet) whole(key string, defaultValue int, b bounds) int {
	text, ok := a.text(key)
	if !ok {
		return defaultValue
	}
	n, ok := b.parse(text)
	if !ok {
		a.diag.addProblem(key, text, "%v", b)
		return defaultValue
	}
	return n
}

// boolean reads a true-or-false annotation, and returns defaultValue if it is absent or invalid.
func (a annotationSet) boolean(key string, defaultValue bool) bool {
	text, ok := a.text(key)
	if !ok {
		return defaultValue
	}
	value, ok := userinput.Bool(text)
	if !ok {
		a.diag.addProblem(key, text, "true or false")
		return defaultValue
	}
	return value
}

// word reads an enum annotation and returns the index of its value in words, or defaultValue if it is absent.
// An invalid value causes only a warning, and yields safeIndex, the choice that grants the least access.
func (a annotationSet) word(key string, defaultValue, safeIndex int, words ...string) int {
	text, ok := a.text(key)
	if !ok {
		return defaultValue
	}
	if i := enumIndex(text, words...); i >= 0 {
		return i
	}
	a.diag.addWarning("%s=%q is treated as %s: expected %s",
		key, abbreviate(text), words[safeIndex], strings.Join(words, " or "))
	return safeIndex
}

// enumIndex returns the index of text in words, ignoring case, or -1. Like a .NET enum, it also accepts the
// index itself.
func enumIndex(text string, words ...string) int {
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

// listItems splits a list annotation into its items. It returns false if the list was too long and has been
// truncated.
func (a annotationSet) listItems(key string) ([]string, bool) {
	text, _ := a.text(key)
	items := userinput.SplitList(text, semicolonCheckByAnnotation[key])
	if len(items) > maxItems {
		a.diag.addProblem(key, text, "at most %d items", maxItems)
		return items[:maxItems], false
	}
	return items, true
}

// semicolonCheckByAnnotation has an entry for each list annotation in which a semicolon does not always
// separate items: paths may have parameters, as in /orders;v=2, and event names may contain anything. The
// entry reports whether a string with a semicolon is a single item.
var semicolonCheckByAnnotation = map[string]func(string) bool{
	AnnotationPathsStartWithVisibility: hasPathParameters,
	AnnotationNoWakePaths:              hasPathParameters,
	AnnotationAsyncPaths:               hasPathParameters,
	AnnotationAsyncExcept:              hasPathParameters,
	AnnotationSubscribeEvents:          func(string) bool { return true },
}

// hasPathParameters reports whether every semicolon in item starts a name=value path parameter.
func hasPathParameters(item string) bool {
	_, rest, _ := strings.Cut(item, ";")
	for parameter := range strings.SplitSeq(rest, ";") {
		if name, _, ok := strings.Cut(parameter, "="); !ok || name == "" || strings.ContainsAny(parameter, ":/") {
			return false
		}
	}
	return true
}

// stringList returns the items of a list annotation. It warns if the list looks like a malformed JSON array.
func (a annotationSet) stringList(key string) []string {
	names, _ := a.listItems(key)
	if len(names) > 0 && strings.HasPrefix(names[0], "[") {
		a.diag.addWarning("%s is a comma-separated list, not a JSON array of strings: write name,name", key)
	}
	return names
}

// cutVisibilityPrefix splits an item of the form `Public:rest` or `Private:rest`. It returns false for any other
// item.
func cutVisibilityPrefix(item string) (rest string, v Visibility, ok bool) {
	prefix, rest, found := strings.Cut(item, ":")
	if !found {
		return "", 0, false
	}
	i := enumIndex(prefix, "Public", "Private")
	return strings.TrimSpace(rest), Visibility(i), i >= 0
}

// readSubscriptions reads SlimFaas/SubscribeEvents. A prefix that is not a visibility stays part of the
// event's name, whereas SlimFaas for .NET drops it. S3 events (`s3:ObjectCreated:Put`), URNs and Redis
// keyspace events all contain colons.
func (a annotationSet) readSubscriptions(defaultValue Visibility) (subscriptions []Subscription, unprefixed []string) {
	items, _ := a.listItems(AnnotationSubscribeEvents)
	a.warnPublicAfterPrivate(AnnotationSubscribeEvents, items, defaultValue)
	for _, item := range items {
		name, v, ok := cutVisibilityPrefix(item)
		if !ok {
			name = item
			v = defaultValue
			a.warnMisspelledVisibility(item)
		}
		if name == "" {
			a.diag.addWarning("%s: %q has no event name", AnnotationSubscribeEvents, abbreviate(item))
			continue
		}
		if strings.Contains(name, "*") || strings.HasSuffix(name, ".#") || strings.HasSuffix(name, ".>") {
			a.warnPattern(AnnotationSubscribeEvents, name, "list each event by its name")
		}
		isFirst := !slices.ContainsFunc(subscriptions, func(s Subscription) bool { return s.Name == name })
		if !ok && isFirst {
			unprefixed = append(unprefixed, name)
		}
		subscriptions = append(subscriptions, Subscription{Name: name, Visibility: v})
	}
	return subscriptions, unprefixed
}

// warnPublicAfterPrivate warns about a list of subscriptions such as `Private:paid,refunded`, whose keyword seems to
// cover more than one name.
func (a annotationSet) warnPublicAfterPrivate(key string, items []string, defaultValue Visibility) {
	lastKeyword := Public
	for _, item := range items {
		if _, visibility, ok := cutVisibilityPrefix(item); ok {
			lastKeyword = visibility
		} else if lastKeyword == Private && defaultValue == Public {
			a.diag.addWarning("%[1]s: %[2]q is public, because Private: applies only to the name that follows it; "+
				"write Private:%[2]s or Public:%[2]s", key, abbreviate(item))
		}
	}
}

// warnMisspelledVisibility warns about a subscription such as `Privat:news`, whose prefix resembles a
// visibility.
func (a annotationSet) warnMisspelledVisibility(subscription string) {
	prefix, rest, found := strings.Cut(subscription, ":")
	if !found {
		return
	}
	if suggestion := userinput.ClosestMatch(strings.TrimSpace(prefix), []string{"Public", "Private"}); suggestion != "" {
		a.diag.addWarning(
			"%s: %q is read as the whole name of the event, because %q is neither Public nor Private; did you mean %s:%s?",
			AnnotationSubscribeEvents, abbreviate(subscription), prefix, suggestion, abbreviate(strings.TrimSpace(rest)))
	}
}

// readHosts reads SlimFaas/Host and returns the whole hosts and the paths under hosts, in lower case. Invalid
// entries are skipped with a warning.
func (a annotationSet) readHosts() (hosts []string, paths []HostPath) {
	for _, item := range a.stringList(AnnotationHost) {
		if strings.HasPrefix(item, noHost) {
			continue
		}
		entry, ok := parseHostPath(item)
		host := entry.Host
		if !ok {
			a.warnIgnoredHost(item, "host names, as in app.example.com or *.example.com, optionally with a literal path "+
				"and then without a scheme or port")
			continue
		}
		if IsReservedHost(host) {
			a.warnIgnoredHost(item,
				"a fully qualified host name, not an IP address, a single label or a cluster name (*.svc, *.cluster.local)")
			continue
		}
		switch {
		case entry.Path == "" && !slices.Contains(hosts, host):
			hosts = append(hosts, host)
		case entry.Path != "" && !slices.Contains(paths, entry):
			paths = append(paths, entry)
		}
	}
	return hosts, paths
}

// readOwnHosts reads SlimFaas/OwnHosts, which lists host names of the edge itself, under which this function may be
// called by path. In contrast, SlimFaas/Host lists names that belong to the function. Invalid names are skipped with a
// warning.
func (a annotationSet) readOwnHosts() []string {
	var hosts []string
	for _, item := range a.stringList(AnnotationOwnHosts) {
		host, ok := ParseOwnHost(item)
		if !ok {
			a.diag.addWarning("%s: the name %q is ignored: expected host names without wildcards, as in faas.example.com",
				AnnotationOwnHosts, abbreviate(item))
			continue
		}
		hosts = append(hosts, host)
	}
	return hosts
}

func (a annotationSet) warnIgnoredHost(name, expected string) {
	a.diag.addWarning("%s: the name %q is ignored: expected %s", AnnotationHost, abbreviate(name), expected)
}

// readRequireKey reads SlimFaas/RequireKey, which is a boolean or a list of the names to which accepted API
// keys were issued. To fail closed, only the exact word "false" disables the requirement.
func (a annotationSet) readRequireKey() (required bool, keyHolders []string) {
	keyHolders = a.stringList(AnnotationRequireKey)
	if len(keyHolders) != 1 {
		return len(keyHolders) > 0, keyHolders
	}
	switch value, ok := userinput.Bool(keyHolders[0]); {
	case !ok:
	case value:
		return true, nil
	case strings.EqualFold(keyHolders[0], "false"):
		return false, nil
	default:
		a.diag.addWarning("%s: %q is read as the name of an API key, so only that key may call; to require no key, "+
			"set it to false", AnnotationRequireKey, keyHolders[0])
	}
	return true, keyHolders
}

// readNoWakePaths reads SlimFaas/NoWakePaths as normalized path prefixes. An entry keeps its optional request
// kind, which is an HTTP method or WS for WebSocket, as in "GET:mcp". Entries of the form header:NAME=VALUE are
// returned separately.
func (a annotationSet) readNoWakePaths() (paths []string, statuses map[string]int, headers []RequestFilter) {
	const key = AnnotationNoWakePaths
	for _, item := range a.stringList(key) {
		if filter, ok := parseHeaderFilter(item); ok {
			if filter.Header == "" || strings.ContainsAny(filter.Header, ":/ ") {
				a.diag.addWarning("%s: %q is ignored: expected header:NAME=VALUE or header:NAME", key, abbreviate(item))
			} else {
				headers = append(headers, filter)
			}
			continue
		}
		kind, item := cutRequestKind(item)
		item, status := a.cutNoWakeStatus(kind, item)
		if _, ok := parseHeaderFilter(item); ok {
			a.diag.addWarning("%s: %q is read as a path; to match the header, remove %q", key, abbreviate(item), kind)
		}
		if path := a.pathPrefix(key, item); path != "" || item == "/" {
			paths = append(paths, kind+path)
			statuses = withStatus(statuses, kind+path, status)
		}
	}
	return paths, statuses, headers
}

// cutNoWakeStatus is cutStatus for a path of SlimFaas/NoWakePaths, which may also name the default status.
func (a annotationSet) cutNoWakeStatus(kind, item string) (path string, status int) {
	if i := strings.LastIndexByte(item, ';'); i >= 0 && strings.Count(item[i:], "=") == 1 {
		return item, 0 // the value of a path parameter, as in /orders;v=200
	}
	if path, ok := strings.CutSuffix(item, "=503"); ok {
		return strings.TrimSpace(path), statusServiceUnavailable
	}
	path, status = a.cutStatus(AnnotationNoWakePaths, item)
	if status != 0 && !slices.Contains([]string{"", "GET:", "HEAD:"}, kind) {
		a.diag.addWarning("%s: %q gets 503, because only GET and HEAD can succeed while the function is asleep",
			AnnotationNoWakePaths, abbreviate(kind+item))
	}
	return path, status
}

// pathPrefix normalizes a path prefix. The result is empty for "/", which matches every path, and for an item
// without a path, which causes a warning.
func (a annotationSet) pathPrefix(key, item string) string {
	path := NormalizePath(item)
	if path == "" && item != "/" {
		a.diag.addWarning(`%s: %q has no path; use "/" for every path`, key, abbreviate(item))
	}
	a.warnPathPattern(key, item)
	return path
}

// warnPathPattern warns about a path prefix that is written as a router's pattern, such as /hooks/* or /users/:id.
func (a annotationSet) warnPathPattern(key, path string) {
	prefix := ""
	for segment := range strings.SplitAfterSeq(path, "/") {
		name := strings.TrimSuffix(segment, "/")
		if name == ":" || isLiteralSegment(strings.ReplaceAll(name, " ", "%20")) { // Plex has /:/timeline
			prefix += segment
			continue
		}
		remedy := "write a prefix such as " + abbreviate(prefix) + ", which covers every path below it"
		if prefix == "" || prefix == "/" { // that would cover the whole application
			remedy = "list each path, or a directory that contains them"
		}
		a.warnPattern(key, path, remedy)
		return
	}
}

func (a annotationSet) warnPattern(key, item, remedy string) {
	a.diag.addWarning("%s: %q is compared literally, and not as a pattern; %s", key, abbreviate(item), remedy)
}

// readAsyncPaths reads SlimFaas/AsyncPaths as normalized path prefixes, and the response statuses given for
// them.
func (a annotationSet) readAsyncPaths() (paths []string, statuses map[string]int) {
	for _, item := range a.stringList(AnnotationAsyncPaths) {
		item, status := a.cutStatus(AnnotationAsyncPaths, item)
		path := a.pathPrefix(AnnotationAsyncPaths, item)
		if path == "" && item != "/" {
			continue
		}
		paths = append(paths, path)
		statuses = withStatus(statuses, path, status)
	}
	return paths, statuses
}

// readNoWakeUserAgents reads SlimFaas/NoWakeUserAgents, which lists User-Agent substrings of requests that
// must not wake the function. statuses maps a substring to the HTTP status that such requests get while the
// function sleeps.
func (a annotationSet) readNoWakeUserAgents() (userAgents []string, statuses map[string]int) {
	for _, item := range a.stringList(AnnotationNoWakeUserAgents) {
		userAgent, status := a.cutStatus(AnnotationNoWakeUserAgents, item)
		if strings.Contains(userAgent, "*") {
			a.warnPattern(AnnotationNoWakeUserAgents, userAgent, "write a part of the header, such as bot")
		}
		userAgents = append(userAgents, userAgent)
		statuses = withStatus(statuses, userAgent, status)
	}
	return userAgents, statuses
}

// withStatus returns statuses with an entry for name, allocating the map if needed. A status of 0 adds
// nothing.
func withStatus(statuses map[string]int, name string, status int) map[string]int {
	if status == 0 {
		return statuses
	}
	if statuses == nil {
		statuses = map[string]int{}
	}
	statuses[name] = status
	return statuses
}

// cutStatus splits the response status off an item such as /hooks=200. Only a 2xx status is recognized;
// without one, status is 0.
func (a annotationSet) cutStatus(key, item string) (rest string, status int) {
	rest, digits, _ := strings.CutLast(item, "=")
	if rest == "" || len(digits) != 3 {
		return item, 0
	}
	status, err := strconv.Atoi(digits)
	switch {
	case err != nil:
		return item, 0
	case status < 200 || status > 299:
		a.diag.addWarning("%s: %q is read as a literal path, because = can only be followed by a status from 200 to 299",
			key, abbreviate(item))
		return item, 0
	}
	return strings.TrimSpace(rest), status
}

// readFilters reads a list of filters of the form /path, ?parameter, ?parameter=value, /path?parameter or
// header:name=value.
func (a annotationSet) readFilters(key string) []RequestFilter {
	var filters []RequestFilter
	for _, item := range a.stringList(key) {
		f, isHeader := parseHeaderFilter(item)
		if !isHeader {
			path, query, _ := strings.Cut(item, "?")
			f.Path = NormalizePath(path)
			a.warnPathPattern(key, path)
			f.Query, f.Value, _ = strings.Cut(query, "=")
			f.Value = strings.TrimSpace(f.Value)
		}
		if f.Path+f.Query+f.Header == "" {
			a.diag.addProblem(key, item, "a path, a query parameter or a header, such as /hooks/check, "+
				"?validationToken or header:aeg-event-type=SubscriptionValidation")
			continue
		}
		filters = append(filters, f)
	}
	return filters
}

// parseHeaderFilter parses header:NAME=VALUE or header:NAME. It returns false if item has another prefix.
func parseHeaderFilter(item string) (RequestFilter, bool) {
	kind, rest, hasColon := strings.Cut(item, ":")
	if !hasColon || !strings.EqualFold(strings.TrimSpace(kind), "header") {
		return RequestFilter{}, false
	}
	name, value, _ := strings.Cut(rest, "=")
	return RequestFilter{Header: strings.TrimSpace(name), Value: strings.TrimSpace(value)}, true
}

// readSessionAffinity reads SlimFaas/SessionAffinity, which is "cookie", "client" or "header:NAME".
func (a annotationSet) readSessionAffinity() string {
	text, ok := a.text(AnnotationSessionAffinity)
	if !ok {
		return ""
	}
	kind, header, hasColon := strings.Cut(strings.TrimSpace(text), ":")
	kind, header = strings.ToLower(kind), strings.TrimSpace(header)
	switch {
	case !hasColon && (kind == "cookie" || kind == "client"):
		return kind
	case kind == "header" && header != "" &&
		strings.Trim(strings.ToLower(header), "abcdefghijklmnopqrstuvwxyz0123456789-") == "":
		return kind + ":" + header
	}
	a.diag.addProblem(AnnotationSessionAffinity, text,
		"cookie, client, or header:NAME, such as header:Mcp-Session-Id")
	return ""
}

// readSize reads a size in bytes, such as 500000, 64Mi or 1.5G. It returns 0 if the annotation is absent or
// invalid.
func (a annotationSet) readSize(key string) int64 {
	text, ok := a.text(key)
	if !ok {
		return 0
	}
	size, ok := userinput.Size(text)
	if !ok || size == 0 {
		a.diag.addProblem(key, text, "a size above 0 in bytes, such as 500000, 64Mi or 2Gi")
	}
	return size
}

// readDuration reads a duration such as 90s or 1h30m, or a number of seconds. It returns 0 if the annotation
// is absent or invalid.
func (a annotationSet) readDuration(key string) time.Duration {
	text, ok := a.text(key)
	if !ok {
		return 0
	}
	d, ok := userinput.Duration(text, time.Second)
	if !ok || d < time.Second {
		a.diag.addProblem(key, text, "a duration of at least 1s, such as 90s, 10m or 1h30m")
		return 0
	}
	return d
}
