package access

import (
	"slices"
	"strings"
)

// NonBrowserAgents lists User-Agent substrings of clients that are not browsers, although their User-Agent
// begins with "Mozilla/" like a browser's. Case is ignored.
type NonBrowserAgents []string

// Match reports whether userAgent contains one of the listed substrings.
func (p NonBrowserAgents) Match(userAgent string) bool {
	return slices.ContainsFunc(p, func(substring string) bool {
		return strings.Contains(strings.ToLower(userAgent), strings.ToLower(substring))
	})
}

// MatchesBrowser reports whether the list is so broad that it also matches a common browser.
func (p NonBrowserAgents) MatchesBrowser() bool {
	return slices.ContainsFunc(commonBrowserAgents, p.Match)
}

var commonBrowserAgents = []string{
	"Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, " +
		"like Gecko) Chrome/140.0.0.0 Safari/537.36 Edg/140.0.0.0",
	"Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Mobile Safari/537.36",
	"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
	"Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, " +
		"like Gecko) Version/18.0 Safari/605.1.15",
	"Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148",
}
