package typed

import "strings"

// Nearest returns the entry of words with the smallest case-insensitive edit distance from name, for a "did
// you mean" hint. On a tie, the first wins. It returns "" if the distance exceeds a third of the name's
// length, not counting a prefix up to the last slash, which all words are assumed to share.
func Nearest(name string, words []string) string {
	best, limit := "", len(name[strings.LastIndexByte(name, '/')+1:])/3
	for _, word := range words {
		if d := editDistance(strings.ToLower(name), strings.ToLower(word), limit); d <= limit {
			best, limit = word, d-1
		}
	}
	return best
}

// editDistance returns the Levenshtein distance between the bytes of a and b. If it exceeds limit, the result
// may be any value above limit.
func editDistance(a, b string, limit int) int {
	if d := len(a) - len(b); d > limit || -d > limit {
		return limit + 1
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
