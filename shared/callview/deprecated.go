package callview

// Instant is the former name of [FormatTime].
//
// Deprecated: Use FormatTime.
func Instant(unixMs int64) *string {
	return FormatTime(unixMs)
}

// Beginning is the former name of [ParseRequestPrefix].
//
// Deprecated: Use ParseRequestPrefix.
func Beginning(stored []byte) (method, path string) {
	return ParseRequestPrefix(stored)
}
