package dataapi

import (
	"regexp"
	"strings"
)

// A file's Content-Encoding is stored as the last parameter of its content type. The stored format is thus
// unchanged, so a release without support for encodings still replays the log to the same state, and serves a
// valid Content-Type.
const (
	encodingParameter = `; slimfaas-content-encoding="`
	maxEncodingBytes  = 100
)

// encodingList matches a list of content codings in the sense of RFC 9110.
var encodingList = regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9A-Za-z, \t]*$")

func isValidEncoding(encoding string) bool {
	return len(encoding) <= maxEncodingBytes && encodingList.MatchString(encoding)
}

// joinEncoding returns the content type to store for a file with a valid encoding, which may be empty.
func joinEncoding(contentType, encoding string) string {
	if encoding == "" || strings.EqualFold(encoding, "identity") {
		return contentType
	}
	return contentType + encodingParameter + encoding + `"`
}

// splitEncoding reverses joinEncoding.
func splitEncoding(stored string) (contentType, encoding string) {
	i := strings.LastIndex(stored, encodingParameter)
	if i < 0 {
		return stored, ""
	}
	encoding, closed := strings.CutSuffix(stored[i+len(encodingParameter):], `"`)
	if !closed || !isValidEncoding(encoding) {
		return stored, ""
	}
	return stored[:i], encoding
}
