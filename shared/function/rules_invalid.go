package function

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// This file handles invalid items of the annotation SlimFaas/PathsStartWithVisibility, whose valid items look
// like `Private:/admin`: a keyword and a path prefix. It guesses which paths an invalid rule was meant to
// make private. An invalid rule never makes a path public, so that a typo fails closed.

// forbiddenInPath are characters that no request path contains unescaped.
const forbiddenInPath = " \t*^|\\\"<>`"

// maxInvalidRuleLength limits the work spent on an invalid rule, in bytes. A longer one makes every path
// private.
const maxInvalidRuleLength = 512

var (
	// separatorBeforePath matches the ":" or "=" between a keyword, known or not, and a path. It does not
	// match "://".
	separatorBeforePath = lazyregexp.MustCompile(`[:=]/([^/]|$)`)
	// urlOrigin matches the scheme and host at the start of a URL.
	urlOrigin = lazyregexp.MustCompile(`(?i)^(https?|wss?)://[^/]*`)
	// patternSuffix matches a trailing regular expression or glob such as ".*", "*" or "$". Removing it
	// leaves a prefix that covers every path that the pattern would match.
	patternSuffix = lazyregexp.MustCompile(`(\.[*+]|\*+)?\$?$`)
)

// mayBePrivate reports whether the rule is invalid and may have been meant to make a path private.
func (r parsedRule) mayBePrivate() bool {
	switch {
	case r.problem == "":
		return false
	case r.visibility == Private:
		return true
	case r.noKeyword:
		return !strings.HasPrefix(r.path, "/") || strings.ContainsAny(r.path, ":=") ||
			strings.Contains(strings.ToLower(r.path), "priv")
	}
	return embeddedKeyword.MatchString(r.path) || separatorBeforePath.MatchString(r.path)
}

// detectSplitRule checks whether two adjacent rules may be a single rule with a stray comma in it, as in
// `Private:,/admin`. If so, it marks the part without a keyword as invalid, and records the private path of
// the joined rule in first.rejoinedPrivatePath.
func detectSplitRule(first, second *parsedRule) {
	if (first.problem == "" && second.problem == "") || len(first.rawItem)+len(second.rawItem) > maxInvalidRuleLength {
		return
	}
	joined := parseRule(first.rawItem + second.rawItem)
	if joined.problem == "" && joined.visibility == Private {
		first.rejoinedPrivatePath = trimWildcard(joined.path)
	}
	for _, pair := range [][2]*parsedRule{{first, second}, {second, first}} {
		r, neighbor := pair[0], pair[1]
		switch {
		case !r.noKeyword:
		case neighbor.path == "" && neighbor.mayBePrivate():
			r.visibility = Private
			r.problem = "it may belong to the keyword next to it"
		case r.problem == "" && joined.problem == "":
			r.problem = "it may be part of the invalid rule next to it"
		}
	}
}

// isContinuationOf reports whether r is the rest of the previous rule, which was split at a separator within
// brackets or quotes.
func (r parsedRule) isContinuationOf(previous parsedRule) bool {
	return r.noKeyword && (strings.HasPrefix(r.path, "/") || !strings.ContainsAny(r.path, forbiddenInPath)) &&
		previous.path != "" && previous.mayBePrivate() && hasUnclosedBracketOrQuote(previous.rawItem)
}

// hasUnclosedBracketOrQuote reports whether text has an opening bracket or quote without its counterpart.
func hasUnclosedBracketOrQuote(text string) bool {
	for _, pair := range []string{"[]", "{}", "()"} {
		if strings.Count(text, pair[:1]) > strings.Count(text, pair[1:]) {
			return true
		}
	}
	return strings.Count(text, `"`)%2 == 1 || strings.Count(text, "'")%2 == 1
}

// privatePrefixes returns the prefixes that an invalid rule makes private. If isCertain is false, the rule
// may have been meant for other paths as well, and the caller makes the function's default visibility
// Private. The prefixes still matter then, because they take precedence over later public rules.
func (r parsedRule) privatePrefixes() (prefixes []string, isCertain bool) {
	isCertain = true
	path := trimWildcard(r.path)
	if r.mayBePrivate() {
		words := splitIntoPathCandidates(trimMisspelledKeyword(r.path))
		isCertain = len(words) > 0
		for _, word := range words {
			prefix, ok := literalPrefix(word)
			prefixes = append(prefixes, prefix)
			isCertain = isCertain && ok
		}
		if r.visibility == Private && !strings.ContainsAny(path, forbiddenInPath) {
			prefixes = append(prefixes, path)
		}
	}
	// Whatever its keyword, a rule with forbidden characters makes the paths between them private.
	if strings.ContainsAny(path, forbiddenInPath) {
		parts := strings.FieldsFunc(path, func(c rune) bool { return strings.ContainsRune(forbiddenInPath, c) })
		parts = slices.DeleteFunc(parts, func(part string) bool { return part[0] != '/' })
		prefixes = append(prefixes, parts...)
		isCertain = isCertain && len(parts) > 0
	}
	return dropRedundantPrefixes(append(prefixes, r.repairedPaths()...)), isCertain
}

// repairedPaths returns the paths that the rule would make private if one stray character were removed.
func (r parsedRule) repairedPaths() []string {
	var paths []string
	for i, c := range r.rawItem {
		repaired := parseRule(userinput.Unquote(r.rawItem[:i] + r.rawItem[i+utf8.RuneLen(c):]))
		if repaired.problem == "" && repaired.visibility == Private && !strings.Contains(repaired.path, "..") {
			paths = append(paths, trimWildcard(repaired.path))
		}
	}
	return paths
}

// dropRedundantPrefixes drops empty prefixes and those that start with an earlier one.
func dropRedundantPrefixes(prefixes []string) []string {
	var kept, normalized []string
	for _, prefix := range prefixes {
		path := NormalizePath(prefix)
		covered := slices.ContainsFunc(normalized, func(other string) bool { return strings.HasPrefix(path, other) })
		if prefix != "" && !covered {
			kept, normalized = append(kept, prefix), append(normalized, path)
		}
	}
	return kept
}

// splitIntoPathCandidates splits the text of an invalid rule into the words that may be paths, without
// keywords and quotes.
func splitIntoPathCandidates(text string) []string {
	text = embeddedKeyword.ReplaceAllString(text, " ")
	text = separatorBeforePath.ReplaceAllStringFunc(text, func(match string) string { return ": " + match[1:] })
	var spaced strings.Builder
	depth := 0
	for i, c := range text {
		switch c {
		case '(', '{':
			depth++
		case ')', '}':
			depth--
		case '|', ',':
			if depth <= 0 || strings.HasPrefix(text[i+1:], "/") {
				c = ' '
			}
		}
		spaced.WriteRune(c)
	}
	var words []string
	for word := range strings.FieldsFuncSeq(spaced.String(), unicode.IsSpace) {
		word = strings.TrimLeft(strings.Trim(word, "[]{}\"'`“”‘’"), "^")
		if word != "" && word != "-" && (strings.Contains(word, "/") || !resemblesPrivate(word)) {
			words = append(words, word)
		}
	}
	return words
}

// literalPrefix returns the part of a word of an invalid rule that precedes any pattern syntax. isCertain is
// true if the word is a valid absolute path or URL, or begins with at least one whole literal segment.
// Otherwise the prefix is a guess, and may be empty.
func literalPrefix(word string) (prefix string, isCertain bool) {
	path := urlOrigin.ReplaceAllString(word, "")
	isCertain = strings.HasPrefix(path, "/") && (path == word || !strings.HasPrefix(path, "/function/"))
	if literal := patternSuffix.ReplaceAllString(path, ""); describePathProblem(literal) == "" {
		return literal, isCertain
	}
	path = strings.TrimLeft(path, "/")
	segments := strings.Split(path, "/")
	literalCount := slices.IndexFunc(segments, func(s string) bool { return !isLiteralSegment(s) })
	if literalCount < 0 {
		literalCount = len(segments) - 1
	}
	if literalCount > 0 {
		return "/" + strings.Join(segments[:literalCount], "/") + "/", isCertain
	}
	firstWords := strings.FieldsFunc(segments[0], func(c rune) bool { return !isWordRune(c) })
	if len(firstWords) == 0 {
		return "", false
	}
	return "/" + firstWords[0], false
}
