package typed

import "strings"

// ClosestMatch returns the candidate with the smallest case-insensitive edit distance from name, which a user
// typed, for a "did you mean" hint. On a tie, the first wins. It returns "" if the distance exceeds a third
// of the name's length, not counting a prefix up to the last slash, which all candidates are assumed to
// share.
func ClosestMatch(name string, candidates []string) string {
	best, maxDistance := "", len(name[strings.LastIndexByte(name, '/')+1:])/3
	for _, word := range candidates {
		if d := editDistance(strings.ToLower(name), strings.ToLower(word), maxDistance); d <= maxDistance {
			best, maxDistance = word, d-1
		}
	}
	return best
}

// editDistance returns the Levenshtein distance between the bytes of a and b. If it exceeds maxDistance, the
// result may be any value above maxDistance.
func editDistance(a, b string, maxDistance int) int {
	if d := len(a) - len(b); d > maxDistance || -d > maxDistance {
		return maxDistance + 1
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
