package userinput

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/spelling"
)

// ClosestMatch returns the candidate with the smallest case-insensitive edit distance from name, which a user
// typed, for a "did you mean" hint. On a tie, the first wins. It returns "" if the distance exceeds a third
// of the name's length, not counting a prefix up to the last slash, which all candidates are assumed to
// share.
func ClosestMatch(name string, candidates []string) string {
	best, maxDistance := "", len(name[strings.LastIndexByte(name, '/')+1:])/3
	for _, word := range candidates {
		if d := spelling.Distance(strings.ToLower(name), strings.ToLower(word), maxDistance); d <= maxDistance {
			best = word
			maxDistance = d - 1
		}
	}
	return best
}
