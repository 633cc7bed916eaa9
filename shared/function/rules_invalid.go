package function

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// This file decides which paths an invalid path rule makes private. An invalid rule never makes a path
// public, so that a typo fails closed.

// forbiddenInPath are characters that no request path contains unescaped.
const forbiddenInPath = " \t*^|\\\"<>`"

// maxInvalidRuleLength limits the work spent on an invalid rule, in bytes. A longer one makes every path
// private.
const maxInvalidRuleLength = 512

var (
	// unknownKeyword matches the end of a keyword, known or not, that is followed by a path. It does not match "://".
	unknownKeyword = regexp.MustCompile(`[:=]/([^/]|$)`)
	urlOrigin      = regexp.MustCompile(`(?i)^(https?|wss?)://[^/]*`)
	// patternTail matches the end of a pattern that can only narrow a prefix.
	patternTail = regexp.MustCompile(`(\.[*+]|\*+)?\$?$`)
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
	return embeddedKeyword.MatchString(r.path) || unknownKeyword.MatchString(r.path)
}

// detectSplitRule updates two adjacent rules if they may be a single rule with a stray separator in it.
func detectSplitRule(first, second *parsedRule) {
	if first.problem == "" && second.problem == "" || len(first.item)+len(second.item) > maxInvalidRuleLength {
		return
	}
	joined := parseRule(first.item + second.item)
	if joined.problem == "" && joined.visibility == Private {
		first.joinedPath = trimWildcard(joined.path)
	}
	for _, pair := range [][2]*parsedRule{{first, second}, {second, first}} {
		r, other := pair[0], pair[1]
		switch {
		case !r.noKeyword:
		case other.path == "" && other.mayBePrivate():
			r.visibility, r.problem = Private, "it may belong to the keyword next to it"
		case r.problem == "" && joined.problem == "":
			r.problem = "it may be part of the invalid rule next to it"
		}
	}
}

// isContinuationOf reports whether r is the rest of the previous rule, which was split at a separator within
// brackets or quotes.
func (r parsedRule) isContinuationOf(previous parsedRule) bool {
	return r.noKeyword && (strings.HasPrefix(r.path, "/") || !strings.ContainsAny(r.path, forbiddenInPath)) &&
		previous.path != "" && previous.mayBePrivate() && isUnclosed(previous.item)
}

// isUnclosed reports whether text has an opening bracket or quote without its counterpart.
func isUnclosed(text string) bool {
	for _, pair := range []string{"[]", "{}", "()"} {
		if strings.Count(text, pair[:1]) > strings.Count(text, pair[1:]) {
			return true
		}
	}
	return strings.Count(text, `"`)%2 == 1 || strings.Count(text, "'")%2 == 1
}

// privatePrefixes returns the prefixes that an invalid rule makes private. If certain is false, the rule may be about
// other paths as well. The prefixes still matter then, because they take precedence over later public rules.
func (r parsedRule) privatePrefixes() (prefixes []string, certain bool) {
	certain = true
	path := trimWildcard(r.path)
	if r.mayBePrivate() {
		words := splitPaths(trimGarbledKeyword(r.path))
		certain = len(words) > 0
		for _, word := range words {
			prefix, ok := literalPrefix(word)
			prefixes = append(prefixes, prefix)
			certain = certain && ok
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
		certain = certain && len(parts) > 0
	}
	return withoutCovered(append(prefixes, r.repairedPaths()...)), certain
}

// repairedPaths returns the paths that the rule would make private if one stray character were removed.
func (r parsedRule) repairedPaths() []string {
	var paths []string
	for at, c := range r.item {
		repaired := parseRule(typed.Text(r.item[:at] + r.item[at+utf8.RuneLen(c):]))
		if repaired.problem == "" && repaired.visibility == Private && !strings.Contains(repaired.path, "..") {
			paths = append(paths, trimWildcard(repaired.path))
		}
	}
	return paths
}

// withoutCovered drops empty prefixes and those that an earlier one covers.
func withoutCovered(prefixes []string) []string {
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

// splitPaths splits the text of an invalid rule into the words that may be paths, without keywords and quotes.
func splitPaths(text string) []string {
	text = embeddedKeyword.ReplaceAllString(text, " ")
	text = unknownKeyword.ReplaceAllStringFunc(text, func(match string) string { return ": " + match[1:] })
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

// literalPrefix returns the literal start of one word of an invalid rule. It is certain if the word is a valid
// absolute path or URL, or begins with at least one whole literal segment. Otherwise it is a guess, and may be empty.
func literalPrefix(word string) (prefix string, certain bool) {
	path := urlOrigin.ReplaceAllString(word, "")
	certain = strings.HasPrefix(path, "/") && (path == word || !strings.HasPrefix(path, "/function/"))
	if literal := patternTail.ReplaceAllString(path, ""); checkRulePath(literal) == "" {
		return literal, certain
	}
	path = strings.TrimLeft(path, "/")
	segments := strings.Split(path, "/")
	literal := slices.IndexFunc(segments, func(s string) bool { return !isLiteralSegment(s) })
	if literal < 0 {
		literal = len(segments) - 1
	}
	if literal > 0 {
		return "/" + strings.Join(segments[:literal], "/") + "/", certain
	}
	start := strings.FieldsFunc(segments[0], func(c rune) bool { return !isWordRune(c) })
	if len(start) == 0 {
		return "", false
	}
	return "/" + start[0], false
}
