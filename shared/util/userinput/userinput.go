// Package userinput is a set of lenient parsers for values that a person has typed in.
//
// It parses booleans, lists, durations, sizes and host names. Each parser accepts the common unambiguous
// spellings and reports failure for anything else. The package has no side effects.
//
// The parsers return no errors, because only the caller knows what a value is for (an annotation, a setting,
// a key file, a request) and can say what was expected.
package userinput

import (
	"encoding/json"
	"strings"
)

// byteOrderMark is what some editors put before the first character of a file.
const byteOrderMark = "\ufeff"

// quotes lists the pairs of quotation marks that users, shells and word processors put around a value.
var quotes = []struct{ open, close string }{
	{`"`, `"`}, {"'", "'"}, {"“", "”"}, {"„", "“"}, {"‘", "’"}, {"«", "»"}, {"`", "`"},
}

// Unquote strips a byte order mark, surrounding whitespace and one pair of enclosing quotes from text. The
// quotes are kept if the same kind also occurs inside.
func Unquote(text string) string {
	text = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(text), byteOrderMark))
	for _, pair := range quotes {
		inner, ok := strings.CutPrefix(text, pair.open)
		if !ok {
			continue
		}
		inner, ok = strings.CutSuffix(inner, pair.close)
		if ok && !strings.Contains(inner, pair.open) && !strings.Contains(inner, pair.close) {
			return strings.TrimSpace(inner)
		}
	}
	return text
}

// SplitList splits text into items, cleans each with Unquote, and drops empty ones. Items are separated by
// commas, line breaks or semicolons; a JSON array of strings is also accepted.
//
// isSingleItem lets an item contain a semicolon, as the path /a;v=1 does: a string for which it returns true
// is split only at semicolons that are followed by whitespace. If it is nil, every semicolon separates items.
func SplitList(text string, isSingleItem func(item string) bool) []string {
	text = Unquote(text)
	if strings.HasPrefix(text, "[") {
		var items []string
		if json.Unmarshal([]byte(text), &items) == nil {
			return cleanItems(items)
		}
	}
	var result []string
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		for part != "" {
			index := separatorIndex(part, isSingleItem)
			result = append(result, part[:index])
			part = part[min(index+1, len(part)):]
		}
	}
	return cleanItems(result)
}

// separatorIndex returns the index of the first semicolon that separates items, or len(text).
func separatorIndex(text string, isSingleItem func(string) bool) int {
	for index := range len(text) {
		if text[index] != ';' {
			continue
		}
		followedBySpace := index+1 == len(text) || text[index+1] == ' ' || text[index+1] == '\t'
		if followedBySpace || isSingleItem == nil || !isSingleItem(Unquote(text)) {
			return index
		}
	}
	return len(text)
}

func cleanItems(items []string) []string {
	var result []string
	for _, item := range items {
		item = Unquote(item)
		if item != "" {
			result = append(result, item)
		}
	}
	return result
}

// Bool parses a boolean in any case: true, yes, on, 1, t or y, and false, no, off, 0, f or n.
func Bool(text string) (value, ok bool) {
	switch strings.ToLower(Unquote(text)) {
	case "true", "yes", "on", "1", "t", "y":
		return true, true
	case "false", "no", "off", "0", "f", "n":
		return false, true
	}
	return false, false
}

// EnumIndex returns the index of text in choices, ignoring case, or -1.
func EnumIndex(text string, choices ...string) int {
	text = Unquote(text)
	for i, word := range choices {
		if strings.EqualFold(text, word) {
			return i
		}
	}
	return -1
}

// CutKeyword splits an item such as Private:/admin into a keyword, which it returns as an index into
// keywords, and the rest. The separator may also be an equals sign or whitespace, and the keyword may come
// last (/admin:Private). Without a keyword, it returns -1 and the whole item.
func CutKeyword(item string, keywords ...string) (keywordIndex int, rest string) {
	item = Unquote(item)
	if index := strings.IndexAny(item, ":= \t"); index > 0 {
		keywordIndex = EnumIndex(item[:index], keywords...)
		if keywordIndex >= 0 {
			return keywordIndex, Unquote(strings.TrimLeft(item[index:], ":= \t"))
		}
	}
	if index := strings.LastIndexAny(item, ": \t"); index > 0 {
		keywordIndex = EnumIndex(item[index+1:], keywords...)
		if keywordIndex >= 0 {
			return keywordIndex, Unquote(strings.TrimRight(item[:index], ": \t"))
		}
	}
	return -1, item
}
