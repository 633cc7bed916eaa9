package function

import "github.com/slimfaas/slimfaas/shared/typed"

// Nearest returns the entry of words that is most similar to name, or "" if none is close.
//
// Deprecated: Use [typed.Nearest].
func Nearest(name string, words []string) string { return typed.Nearest(name, words) }

// ParseSize parses a positive number of bytes, such as 500000, 64Mi or 1.5G.
//
// Deprecated: Use [typed.Size], which also accepts 0.
func ParseSize(text string) (int64, bool) {
	size, ok := typed.Size(text)
	return size, ok && size > 0
}

// TakesAsync reports whether a request without query and header fields on one of the function's hosts is an async call.
//
// Deprecated: Use [Specification.AsyncStatus], which also considers the query and the header.
func (s *Specification) TakesAsync(method, path string) bool {
	return s.AsyncStatus(method, path, "", nil) != 0
}
