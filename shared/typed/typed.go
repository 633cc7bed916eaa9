// Package typed reads what people type: one function for each kind of value. Each takes the ordinary spellings that can
// mean one thing only, and answers false for a text that is no value of its kind. Pure: text in, value out.
//
// The code that knows what a value is for (annotations, settings, key files, requests) calls these functions, and says
// what was expected where one of them answers false.
package typed

import (
	"encoding/json"
	"strings"
)

// byteOrderMark is what some editors put before the first character of a file.
const byteOrderMark = "\ufeff"

// quotes are the pairs that people, shells and word processors put around a value.
var quotes = []struct{ open, close string }{{`"`, `"`}, {"'", "'"}, {"“", "”"}, {"„", "“"}, {"‘", "’"}, {"«", "»"}, {"`", "`"}}

// Text is a value without what was only put around it: a byte order mark, blanks and line breaks at both ends, and one
// pair of quotes. Quotes of which more stand inside belong to the value.
func Text(text string) string {
	text = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(text), byteOrderMark))
	for _, pair := range quotes {
		inner, ok := strings.CutPrefix(text, pair.open)
		if !ok {
			continue
		}
		if inner, ok = strings.CutSuffix(inner, pair.close); ok && !strings.Contains(inner, pair.open) && !strings.Contains(inner, pair.close) {
			return strings.TrimSpace(inner)
		}
	}
	return text
}

// List gives the items of a list, each as Text gives it, without empty ones. Commas, line breaks and semicolons part
// items; a JSON array of texts is read as what it is. whole says of a text with a semicolon inside that it is one item
// all the same; nil: none is. A semicolon before a blank always parts.
func List(text string, whole func(item string) bool) []string {
	text = Text(text)
	if strings.HasPrefix(text, "[") {
		var given []string
		if json.Unmarshal([]byte(text), &given) == nil {
			return items(given)
		}
	}
	var all []string
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		for part != "" {
			at := separator(part, whole)
			all = append(all, part[:at])
			part = part[min(at+1, len(part)):]
		}
	}
	return items(all)
}

// separator is the place of the first semicolon that parts items, or the length of the text.
func separator(text string, whole func(string) bool) int {
	for at := range len(text) {
		if text[at] != ';' {
			continue
		}
		blank := at+1 == len(text) || text[at+1] == ' ' || text[at+1] == '\t'
		if blank || whole == nil || !whole(Text(text)) {
			return at
		}
	}
	return len(text)
}

func items(given []string) []string {
	var all []string
	for _, item := range given {
		item = Text(item)
		if item != "" {
			all = append(all, item)
		}
	}
	return all
}

// Truth reads true and false as people write them: yes, no, on, off, 1 and 0 in any case.
func Truth(text string) (value, ok bool) {
	switch strings.ToLower(Text(text)) {
	case "true", "yes", "on", "1", "t", "y":
		return true, true
	case "false", "no", "off", "0", "f", "n":
		return false, true
	}
	return false, false
}

// Word is the index of the word that a text is, in any case; -1: it is none of them.
func Word(text string, words ...string) int {
	text = Text(text)
	for i, word := range words {
		if strings.EqualFold(text, word) {
			return i
		}
	}
	return -1
}

// Rule parts an item such as Private:/admin into its first word, which has to be one of words, and the rest. It also takes
// an equals sign or a blank, and the word behind the rest (/admin:Private). -1: none of the words is there, and rest is the
// whole item.
func Rule(item string, words ...string) (word int, rest string) {
	item = Text(item)
	if at := strings.IndexAny(item, ":= \t"); at > 0 {
		word = Word(item[:at], words...)
		if word >= 0 {
			return word, Text(strings.TrimLeft(item[at:], ":= \t"))
		}
	}
	if at := strings.LastIndexAny(item, ": \t"); at > 0 {
		word = Word(item[at+1:], words...)
		if word >= 0 {
			return word, Text(strings.TrimRight(item[:at], ": \t"))
		}
	}
	return -1, item
}
