package dataapi

import (
	"regexp"
	"strings"
)

// A file's Content-Encoding is stored as the last parameter of its content type, instead of in a field of its
// own. An older release without support for encodings therefore still replays the Raft log to the same state,
// and serves a valid Content-Type.
const (
	encodingParameterPrefix = `; slimfaas-content-encoding="`
	maxEncodingBytes        = 100
)

// encodingListPattern matches a list of content codings in the sense of RFC 9110.
var encodingListPattern = regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9A-Za-z, \t]*$")

func isValidEncoding(encoding string) bool {
	return len(encoding) <= maxEncodingBytes && encodingListPattern.MatchString(encoding)
}

// joinEncoding returns the content type to store for a file, with encoding appended as a parameter. encoding
// must be valid or empty.
func joinEncoding(contentType, encoding string) string {
	if encoding == "" || strings.EqualFold(encoding, "identity") {
		return contentType
	}
	return contentType + encodingParameterPrefix + encoding + `"`
}

// splitEncoding reverses joinEncoding.
func splitEncoding(storedContentType string) (contentType, encoding string) {
	contentType, parameter, _ := strings.CutLast(storedContentType, encodingParameterPrefix)
	encoding, hasClosingQuote := strings.CutSuffix(parameter, `"`)
	if !hasClosingQuote || !isValidEncoding(encoding) {
		return storedContentType, ""
	}
	return contentType, encoding
}
