package typed

// File converts the content of a text file that a user typed to UTF-8 with LF line endings and no byte order
// mark. It is the former name of NormalizeFile.
//
// Deprecated: Use NormalizeFile.
func File(content string) string {
	return NormalizeFile(content)
}

// Unreadable looks for common causes of YAML errors that parsers explain badly: invalid UTF-8, a Markdown
// code fence, or a tab or no-break space in place of a space. It is the former name of DiagnoseYAML.
//
// Deprecated: Use DiagnoseYAML.
func Unreadable(content string) (line int, why string) {
	return DiagnoseYAML(content)
}

// Truth parses a boolean as a user typed it, such as true, yes, on or 1. It is the former name of Bool.
//
// Deprecated: Use Bool.
func Truth(text string) (value, ok bool) {
	return Bool(text)
}

// Word returns the index of text in words, ignoring case, or -1. It is the former name of EnumIndex.
//
// Deprecated: Use EnumIndex.
func Word(text string, words ...string) int {
	return EnumIndex(text, words...)
}

// Nearest returns the candidate that is most similar to name, for a "did you mean" hint, or "" if none is
// close. It is the former name of ClosestMatch.
//
// Deprecated: Use ClosestMatch.
func Nearest(name string, candidates []string) string {
	return ClosestMatch(name, candidates)
}

// Text strips a byte order mark, surrounding whitespace and one pair of enclosing quotes from text. It is the
// former name of Unquote.
//
// Deprecated: Use Unquote.
func Text(text string) string {
	return Unquote(text)
}

// List splits text into items at commas, line breaks and semicolons. isSingleItem lets an item contain a
// semicolon. It is the former name of SplitList.
//
// Deprecated: Use SplitList.
func List(text string, isSingleItem func(item string) bool) []string {
	return SplitList(text, isSingleItem)
}

// Rule splits an item such as Private:/admin into a keyword, which it returns as an index into words, and the
// rest. It is the former name of CutKeyword.
//
// Deprecated: Use CutKeyword.
func Rule(item string, words ...string) (keywordIndex int, rest string) {
	return CutKeyword(item, words...)
}
