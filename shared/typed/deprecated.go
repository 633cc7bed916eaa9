package typed

// File is the former name of [NormalizeFile].
//
// Deprecated: Use NormalizeFile.
func File(content string) string {
	return NormalizeFile(content)
}

// Unreadable is the former name of [DiagnoseYAML].
//
// Deprecated: Use DiagnoseYAML.
func Unreadable(content string) (line int, why string) {
	return DiagnoseYAML(content)
}

// Truth is the former name of [Bool].
//
// Deprecated: Use Bool.
func Truth(text string) (value, ok bool) {
	return Bool(text)
}

// Word is the former name of [Enum].
//
// Deprecated: Use Enum.
func Word(text string, words ...string) int {
	return Enum(text, words...)
}
