package header

import (
	"slices"
	"strings"
)

// HasConnectionLogin reports whether a request header has credentials for which IsConnectionLogin is true.
func HasConnectionLogin(h Header) bool {
	return slices.ContainsFunc(h["Authorization"], IsConnectionLogin)
}

// IsConnectionLogin reports whether a value of Authorization may log in the whole connection instead of one request,
// as NTLM and Negotiate do (RFC 4559 §6), and Microsoft's variants Nego2 and Kerberos. Servers parse the field
// loosely, so it is enough that any item of a comma-separated list starts like one of these schemes.
func IsConnectionLogin(authorization string) bool {
	for item := range strings.SplitSeq(authorization, ",") {
		item = strings.TrimLeftFunc(item, isNotLetter)
		if hasFieldPrefix(item, "ntlm") || hasFieldPrefix(item, "nego") || hasFieldPrefix(item, "kerberos") {
			return true
		}
	}
	return false
}

func isNotLetter(c rune) bool { return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') }
