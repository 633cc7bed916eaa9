package function

import (
	"slices"
	"strings"
	"unicode"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// The grammar of an item of SlimFaas/PathsStartWithVisibility:
//
//	rule    = keyword (":" | "=" | " ") path | path (":" | " ") keyword | path
//	keyword = "Public" | "Private"
//	path    = ["/"] segment {"/" segment} ["*" | "/**"]
//	segment = {letter | digit | "%" hex hex | one of -._~!$&'()+,;=:@}
//
// A path without a keyword is public, unless a "Private" seems to cover it; see extendPrivate. A segment must not look
// like a router's parameter or pattern, and a path must not contain a keyword next to ":" or "=". Everything else is
// invalid, and is handled in rules_invalid.go.

// parsedRule is one item of the list, split into keyword and path.
type parsedRule struct {
	// rawItem is the item as the user wrote it.
	rawItem             string
	path                string
	visibility          Visibility
	noKeyword           bool   // the item is a bare path, without Public or Private
	problem             string // why the rule is invalid; empty if it is valid
	rejoinedPrivatePath string // the private path of this item plus the next, if a stray comma split them
}

// pathRules parses SlimFaas/PathsStartWithVisibility. It returns false if the caller must make paths without
// a rule private: either the list was too long and was truncated, or it is unclear which paths an invalid
// rule was meant to protect.
func (a annotationSet) pathRules() ([]PathRule, bool) {
	const key = AnnotationPathsStartWithVisibility
	items, allRulesUnderstood := a.listItems(key)
	var rules []PathRule
	invalidCount := 0
	for _, r := range parseRules(items) {
		if r.rejoinedPrivatePath != "" {
			rules = append(rules, PathRule{Path: r.rejoinedPrivatePath, Visibility: Private})
		}
		if r.problem == "" {
			if r.noKeyword && r.visibility == Private {
				a.diag.addWarning("%[1]s: %[2]q is made Private, because it is listed with a private path and has no keyword "+
					"of its own; write Private:%[2]s or Public:%[2]s", key, abbreviate(r.path))
			}
			rules = append(rules, PathRule{Path: trimWildcard(r.path), Visibility: r.visibility})
			continue
		}
		invalidCount++
		prefixes, isCertain := []string{"/"}, false
		if invalidCount <= maxProblems && len(r.rawItem) <= maxInvalidRuleLength {
			prefixes, isCertain = r.privatePrefixes()
		}
		for _, prefix := range prefixes {
			rules = append(rules, PathRule{Path: prefix, Visibility: Private})
		}
		effect := "the rule is ignored"
		switch {
		case !isCertain:
			allRulesUnderstood = false
			effect = "every path without a valid rule is made Private, as is every subscription"
		case len(prefixes) > 0:
			effect = "made Private: " + abbreviate(strings.Join(prefixes, " "))
		}
		a.diag.addWarning("%s: %q is invalid: %s; %s; expected literal path prefixes such as Private:/admin,Public:/docs",
			key, abbreviate(r.rawItem), r.problem, effect)
	}
	return rules, allRulesUnderstood
}

// parseRules parses the items of the list. A bare path, which would normally be public, is invalid if it
// seems to belong to the invalid rule before it. Thus neither `Private:[/a,/b,/c]` nor `Private:,/b` makes /b
// public.
func parseRules(items []string) []parsedRule {
	var rules []parsedRule
	for _, item := range items {
		r := parseRule(item)
		if len(rules) > 0 {
			previous := &rules[len(rules)-1]
			detectSplitRule(previous, &r)
			if r.isContinuationOf(*previous) {
				previous.rawItem += "," + r.rawItem
				previous.path += "," + r.rawItem
				continue
			}
		}
		rules = append(rules, r)
	}
	extendPrivate(rules)
	return rules
}

// extendPrivate makes the bare paths private that a keyword seems to cover: those after it, as in `Private:/a,/b`, and
// those before one that follows its path, as in `/a,/b:Private`. The next keyword ends its reach.
func extendPrivate(rules []parsedRule) {
	isCovered := false
	for i, r := range rules {
		if isCovered && r.noKeyword {
			rules[i].visibility = Private
		} else {
			isCovered = r.visibility == Private || r.mayBePrivate()
		}
	}
	isCovered = false
	for i, r := range slices.Backward(rules) {
		if !r.noKeyword {
			isCovered = r.visibility == Private && finalKeyword.MatchString(r.rawItem)
		} else if isCovered {
			rules[i].visibility = Private
		}
	}
}

// parseRule splits an item and checks it against the grammar.
func parseRule(item string) parsedRule {
	r := parsedRule{rawItem: item}
	var ok bool
	r.path, r.visibility, ok = cutVisibilityPrefix(item)
	if !ok {
		keywordIndex, rest := userinput.CutKeyword(item, "Public", "Private")
		name, after, found := strings.Cut(rest, ":")
		if (!found || strings.Contains(name, "/")) && !strings.ContainsAny(rest, forbiddenInPath) {
			name, after, found = strings.Cut(rest, "=")
		}
		switch {
		case keywordIndex >= 0:
			r.path, r.visibility = rest, Visibility(keywordIndex)
		case userinput.EnumIndex(strings.Trim(rest, ":="), "Public", "Private") >= 0:
			r.path = ""
			r.visibility = Private
		case found && name != "" && !strings.Contains(name, "/"):
			r.path = after
			r.visibility = Private
			r.problem = "its first word is neither Public nor Private"
		default:
			r.path = rest
			r.visibility = Public
			r.noKeyword = true
		}
	}
	r.path = userinput.Unquote(r.path)
	if r.problem == "" {
		r.problem = describePathProblem(trimWildcard(r.path))
	}
	if r.problem == "" && r.noKeyword && hasMalformedKeyword(r.path) {
		r.problem = "Private is misspelt or lacks its colon"
	}
	return r
}

// trimWildcard removes a trailing "*" or "/**", which is redundant because rules match by prefix. The ".*" of
// a regular expression is kept.
func trimWildcard(path string) string {
	switch {
	case strings.HasSuffix(path, "/**"):
		return strings.TrimSuffix(path, "**")
	case path == "*", strings.HasSuffix(path, ".*"):
		return path
	}
	return strings.TrimSuffix(path, "*")
}

var (
	// embeddedKeyword matches the keyword of another rule. A segment such as /private is an ordinary one.
	embeddedKeyword = lazyregexp.MustCompile(`(?i)(private|public)\s*[:=]|[:=]\s*(private|public)\b`)
	// finalKeyword matches the end of a private rule whose keyword follows its path.
	finalKeyword = lazyregexp.MustCompile(`(?i)[:\s]private$`)
	// badRelativeStart matches a first segment, written without a slash, that is an operator, a method or a host.
	badRelativeStart = lazyregexp.MustCompile(`^([^\pL\pN._%/]|[^/]*[:=]|[^/]+\.\pL{2,}/)`)
	// routerPattern matches segments of valid characters that are parameters or patterns (:id, $id, (group), .+, ...),
	// or that end in a stray quote or separator.
	routerPattern = lazyregexp.MustCompile(`^[:$('!]|[:$'&,;]$|\.\+|^\+$|^\.{3}`)
	// odataSegment matches the literal segments of OData that begin with a dollar sign.
	odataSegment = lazyregexp.MustCompile(`^\$(metadata|batch|count|value|ref)$`)
)

// describePathProblem returns why a path without a final wildcard is outside the grammar, or "" if it is valid.
func describePathProblem(path string) string {
	switch {
	case path == "":
		return "it has no path"
	case embeddedKeyword.MatchString(path):
		return "its path contains the keyword of another rule (separate rules with commas)"
	case badRelativeStart.MatchString(path):
		return "its path does not begin with a slash"
	}
	for segment := range strings.SplitSeq(path, "/") {
		if !isLiteralSegment(segment) {
			return "its path contains a pattern, a parameter or a character that must be percent-encoded"
		}
	}
	return ""
}

// isLiteralSegment reports whether a path segment matches the grammar and does not look like a router's
// parameter or pattern.
func isLiteralSegment(segment string) bool {
	_, escapesValid := percentDecode(segment, false /* keepSeparators */)
	invalidRune := func(r rune) bool { return !isWordRune(r) && !strings.ContainsRune("%!$&'()+,;=:@", r) }
	return escapesValid && !strings.ContainsFunc(segment, invalidRune) &&
		strings.Count(segment, "(") == strings.Count(segment, ")") &&
		(!routerPattern.MatchString(segment) || odataSegment.MatchString(segment))
}

// isWordRune reports whether r is a visible letter or digit of any script, or unreserved punctuation.
func isWordRune(r rune) bool {
	if unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) {
		return false
	}
	return unicode.In(r, unicode.L, unicode.M, unicode.N) || strings.ContainsRune("-._~", r)
}

// hasMalformedKeyword reports whether a bare path is probably a private rule, as `Private/admin` and
// `/admin:Privat` are.
func hasMalformedKeyword(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return resemblesPrivate(first) || trimMisspelledKeyword(path) != path
}

// trimMisspelledKeyword removes a suffix such as ":Privat".
func trimMisspelledKeyword(path string) string {
	for i, c := range path {
		if (c == ':' || c == '=') && resemblesPrivate(path[i+1:]) {
			return path[:i]
		}
	}
	return path
}

// resemblesPrivate reports whether word is "private" or a likely misspelling of it. "privacy" is a word of
// its own.
func resemblesPrivate(word string) bool {
	return len(word) <= 2*len("private") && userinput.ClosestMatch(word, []string{"private", "privacy"}) == "private"
}
