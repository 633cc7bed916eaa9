package function

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/slimfaas/slimfaas/shared/util/spelling"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	keyPrefix = "slimfaas"
	// maxKeyEdits is the largest edit distance at which an unknown key counts as a mistyped access key.
	maxKeyEdits = 2
	// valueSeparators end the name in a key that has its value written into it.
	valueSeparators = ":= \t\r\n"
)

// IsSlimFaasKey reports whether the key of an annotation or label is meant to configure SlimFaas, even if it is
// mistyped. The keys that SlimFaas sets itself do not count.
func IsSlimFaasKey(key string) bool {
	_, ok := cutKeyPrefix(key)
	return ok && !strings.HasPrefix(key, "slimfaas.io/") && !strings.HasPrefix(key, "slimfaas.dev/")
}

// cutKeyPrefix removes a leading "slimfaas" in any case, and the blanks and quotes before it.
func cutKeyPrefix(key string) (rest string, ok bool) {
	key = strings.TrimLeftFunc(key, isSeparator)
	if len(key) < len(keyPrefix) || !strings.EqualFold(key[:len(keyPrefix)], keyPrefix) {
		return "", false
	}
	return key[len(keyPrefix):], true
}

func isSeparator(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// foldKey returns a key in lower case and without separators.
func foldKey(key string) string {
	return strings.ToLower(strings.Join(strings.FieldsFunc(key, isSeparator), ""))
}

// IsUnknownKey reports whether a key is meant to configure SlimFaas, but is no annotation of a function.
func IsUnknownKey(key string) bool {
	return IsSlimFaasKey(key) && !slices.Contains(functionKeys, key) && !slices.Contains(keysReadElsewhere, key)
}

// accessKeys are the annotations whose loss would open access, by their folded names.
var accessKeys = []struct{ name, key string }{
	{"requirekey", AnnotationRequireKey},
	{"defaultvisibility", AnnotationDefaultVisibility},
	{"visibility", AnnotationDefaultVisibility},
	{"pathsstartwithvisibility", AnnotationPathsStartWithVisibility},
	{"tcpallowfrom", AnnotationTCPAllowFrom},
	{"listen", AnnotationListen},
	{"defaulttrust", AnnotationDefaultTrust},
}

// closestAccessKey returns the access annotation of which an unknown key is a near miss, or "". inlineValue is a
// value that was written into the key, as in "SlimFaas/RequireKey: true".
func closestAccessKey(unknownKey string) (key, inlineValue string) {
	rest, _ := cutKeyPrefix(unknownKey)
	limit := maxKeyEdits
	name := ""
	for rest != "" && len(name) < len(AnnotationPathsStartWithVisibility) {
		word := strings.TrimLeftFunc(rest, isSeparator)
		rest = strings.TrimLeftFunc(word, func(r rune) bool { return !isSeparator(r) })
		name += strings.ToLower(strings.TrimSuffix(word, rest))
		value, ok := parseInlineValue(rest)
		if !ok {
			continue
		}
		for _, candidate := range accessKeys {
			if distance := spelling.Distance(name, candidate.name, limit); distance <= limit {
				key = candidate.key
				inlineValue = value
				limit = distance - 1
			}
		}
	}
	return key, inlineValue
}

// parseInlineValue returns the value in the end of a key, and false if that end continues the key's name. After a
// dot or dash, only a keyword is a value, so slimfaas.visibility.timeout is no near miss.
func parseInlineValue(keyEnd string) (value string, ok bool) {
	keyEnd = strings.TrimLeft(keyEnd, `"'`)
	if value := strings.TrimLeft(keyEnd, valueSeparators); value != keyEnd {
		return value, true
	}
	value = foldKey(keyEnd)
	return value, slices.Contains([]string{"", "true", "private", "untrusted"}, value)
}

// lostRestriction returns the access annotation that an unknown key was meant to be. It returns "" if there is none,
// if that annotation is set too, or if the value restricts nothing.
func (a annotationSet) lostRestriction(unknownKey string) string {
	key, inlineValue := closestAccessKey(unknownKey)
	if _, isSet := a.text(key); key == "" || isSet {
		return ""
	}
	value, _ := a.text(unknownKey)
	if inlineValue != "" && value != "" {
		value = inlineValue + "=" + value // Docker has split the label at its first "="
	}
	if !restrictsAccess(key, cmp.Or(value, inlineValue)) {
		return ""
	}
	return key
}

// restrictsAccess reports whether an access annotation with this value would deny anything.
func restrictsAccess(key, value string) bool {
	a := annotationSet{map[string]string{key: value}, &diagnostics{}}
	switch key {
	case AnnotationRequireKey:
		required, _ := a.readRequireKey()
		return required
	case AnnotationDefaultVisibility:
		return a.readDefaultVisibility() != Public
	case AnnotationDefaultTrust:
		return a.readDefaultTrust() != Trusted
	case AnnotationPathsStartWithVisibility:
		rules, allUnderstood := a.pathRules()
		return !allUnderstood || slices.ContainsFunc(rules, func(r PathRule) bool { return r.Visibility != Public })
	case AnnotationListen:
		return slices.ContainsFunc(a.stringList(key), mayBeTCPPort)
	default:
		return limitsSources(a.stringList(key))
	}
}

// mayBeTCPPort reports whether an item of SlimFaas/Listen is a TCP port, or a malformed port that could be one.
func mayBeTCPPort(item string) bool {
	port, expected := parseListenPort(item)
	return port.TCP || (expected != "" && strings.ContainsFunc(item, unicode.IsDigit))
}

// limitsSources reports whether the items of SlimFaas/TcpAllowFrom admit less than every address.
func limitsSources(items []string) bool {
	isLimited := false
	for _, item := range items {
		source := item[strings.IndexByte(item, '=')+1:]
		networks, _ := parseSource(strings.TrimSpace(source))
		admitsAll := slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Bits() == 0 })
		if admitsAll && source == item {
			return false
		}
		isLimited = isLimited || !admitsAll
	}
	return isLimited
}

// IsMistyped reports whether a function is restricted because its annotations have a near miss of the given access
// annotation. Setting that annotation lifts the restriction.
func IsMistyped(annotations map[string]string, key string) bool {
	return slices.Contains(annotationSet{values: annotations}.lostRestrictions(), key)
}

func (a annotationSet) lostRestrictions() (keys []string) {
	for key := range a.values {
		if !IsUnknownKey(key) {
			continue
		}
		if lost := a.lostRestriction(key); lost != "" {
			keys = append(keys, lost)
		}
	}
	return keys
}

// failClosedOnMistypedKeys restricts a function whose access annotations are mistyped.
func (a annotationSet) failClosedOnMistypedKeys(spec *Specification) {
	for _, key := range a.lostRestrictions() {
		if key == AnnotationDefaultTrust {
			spec.DefaultTrust = Untrusted
		} else {
			spec.closeToExternalCallers()
		}
	}
}

func (s *Specification) closeToExternalCallers() {
	if s.DefaultVisibility == Public {
		// As "TcpAllowFrom: internal" does, this keeps the TCP ports open to internal callers. See PortRefusal.
		s.editTCPOptions(0).HasAllowFrom = true
	}
	s.DefaultVisibility = Private
	s.HasUnclearRules = true
	s.PathsStartWithVisibility = slices.DeleteFunc(s.PathsStartWithVisibility, func(r PathRule) bool {
		return r.Visibility == Public
	})
	if len(s.PathsStartWithVisibility) == 0 {
		s.PathsStartWithVisibility = nil
	}
	s.makeSubscriptionsPrivate()
	for i := range s.TCPOptions {
		s.TCPOptions[i].AllowFrom = nil
		s.TCPOptions[i].AllowNamespace = false
	}
}

func (s *Specification) makeSubscriptionsPrivate() {
	for i := range s.SubscribeEvents {
		s.SubscribeEvents[i].Visibility = Private
	}
	for i := range s.SubscribeStreams {
		s.SubscribeStreams[i].Visibility = Private
	}
}

// warnAboutRestrictingKeys explains each restriction of failClosedOnMistypedKeys, and returns the other unknown keys.
func (a annotationSet) warnAboutRestrictingKeys() (ignoredKeys []string) {
	// The key is quoted, because a blank may be all that is wrong with it.
	const format = "unknown annotation %q; did you mean %s? Unless that is set, the function is %s"
	for _, key := range slices.Sorted(maps.Keys(a.values)) {
		if !IsUnknownKey(key) {
			continue
		}
		switch lost := a.lostRestriction(key); lost {
		case "":
			ignoredKeys = append(ignoredKeys, key)
		case AnnotationDefaultTrust:
			a.diag.addWarning(format, abbreviate(key), lost, "untrusted")
		default:
			a.diag.addWarning(format, abbreviate(key), lost, "closed to external callers")
		}
	}
	return ignoredKeys
}

func (d *diagnostics) warnAboutIgnoredKey(key string) {
	shown := abbreviate(key)
	if strings.ContainsFunc(key, unicode.IsSpace) {
		shown = `"` + shown + `"`
	}
	switch suggestion := suggestKey(key); {
	case key == AnnotationTargetFunction:
		d.addWarning("%s is ignored here: it belongs on the Kubernetes Service that leads to the function", key)
	case key == AnnotationPreview, key == AnnotationSleepAll:
		d.addWarning("%s is ignored here: it belongs on a Kubernetes Namespace", key)
	case key == "SlimFaas/ExcludeDeploymentsFromVisibilityPrivate":
		d.addWarning("%s was removed from SlimFaas and is ignored; put %s: Untrusted on the deployments it lists",
			key, AnnotationDefaultTrust)
	case suggestion != "":
		d.addWarning("unknown annotation %s is ignored; did you mean %s?", shown, suggestion)
	default:
		d.addWarning("unknown annotation %s is ignored", shown)
	}
}

// suggestKey returns the annotation that an unknown key resembles most, or "".
func suggestKey(unknownKey string) string {
	name, _ := cutKeyPrefix(unknownKey)
	accessKey, _ := closestAccessKey(unknownKey)
	return cmp.Or(userinput.ClosestMatch(annotationPrefix+foldKey(name), functionKeys), accessKey)
}
