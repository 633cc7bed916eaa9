package userinput

import (
	"net/url"
	"strings"
)

// Host parses a host name as a user typed or pasted it, and returns it in lower case. The text may be copied
// from a browser, with a scheme, a port, or a trailing slash or dot. A leading wildcard (*.example.com) is
// allowed. The second result reports whether the name is valid.
func Host(text string) (string, bool) {
	text = strings.ToLower(Unquote(text))
	if _, rest, ok := strings.Cut(text, "://"); ok {
		u, err := url.Parse("http://" + rest)
		if err != nil || u.User != nil || (u.Path != "" && u.Path != "/") || u.RawQuery != "" {
			return text, false
		}
		text = u.Host
	}
	text = strings.TrimSuffix(text, "/")
	if host, port, ok := strings.Cut(text, ":"); ok && port != "" && strings.Trim(port, "0123456789") == "" {
		text = host
	}
	text = strings.TrimSuffix(text, ".")
	return text, isValidHostName(strings.TrimPrefix(text, "*."))
}

// isValidHostName reports whether host follows RFC 1123: labels of letters, digits and inner hyphens, with at
// most 63 bytes each and 253 in total.
func isValidHostName(host string) bool {
	if len(host) > 253 {
		return false
	}
	for label := range strings.SplitSeq(host, ".") {
		if len(label) == 0 || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' {
			return false
		}
		for i := range len(label) {
			if c := label[i]; !((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-') {
				return false
			}
		}
	}
	return true
}
