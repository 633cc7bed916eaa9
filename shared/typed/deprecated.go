package typed

// File is the former name of NormalizeFile.
//
// Deprecated: Use NormalizeFile.
func File(content string) string {
	return NormalizeFile(content)
}

// Unreadable is the former name of DiagnoseYAML.
//
// Deprecated: Use DiagnoseYAML.
func Unreadable(content string) (line int, why string) {
	return DiagnoseYAML(content)
}

// Truth is the former name of Bool.
//
// Deprecated: Use Bool.
func Truth(text string) (value, ok bool) {
	return Bool(text)
}

// Word is the former name of EnumIndex.
//
// Deprecated: Use EnumIndex.
func Word(text string, words ...string) int {
	return EnumIndex(text, words...)
}

// Nearest is the former name of ClosestMatch.
//
// Deprecated: Use ClosestMatch.
func Nearest(name string, candidates []string) string {
	return ClosestMatch(name, candidates)
}

// Text is the former name of Unquote.
//
// Deprecated: Use Unquote.
func Text(text string) string {
	return Unquote(text)
}

// List is the former name of SplitList.
//
// Deprecated: Use SplitList.
func List(text string, isSingleItem func(item string) bool) []string {
	return SplitList(text, isSingleItem)
}

// Rule is the former name of CutKeyword.
//
// Deprecated: Use CutKeyword.
func Rule(item string, words ...string) (keywordIndex int, rest string) {
	return CutKeyword(item, words...)
}
