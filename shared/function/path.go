package function

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// NormalizePath returns the canonical form in which a path is compared with rules, for sync calls, async
// calls and callbacks alike: percent-decoded once, with slashes collapsed, dot segments resolved, leading
// slashes removed, and in lower case. path is the raw request path after the function's name, without the
// query. The result is only for comparison; requests are forwarded unchanged.
func NormalizePath(path string) string {
	if isUnambiguous(path) {
		return strings.TrimLeft(path, "/")
	}
	decoded, _ := percentDecode(path, false /* keepSeparators */)
	return trimLeadingSlashes(resolveDotSegments(collapseSlashes(foldCase(decoded)), false /* keepEmpty */))
}

// PathVisibility returns who may call path, which is given as for NormalizePath. The first rule whose prefix
// matches applies, and otherwise the function's default.
//
// An ambiguous path is Private if any interpretation of it is. Servers disagree about encoded slashes,
// backslashes, dot segments between doubled slashes, `;` parameters and double decoding, and each of these
// has caused an authorization bypass somewhere (for example istio/istio#27409).
func (s *Specification) PathVisibility(path string) Visibility {
	if !s.hasPrivatePaths() {
		return Public
	}
	if len(s.PathsStartWithVisibility) == 0 {
		return Private
	}
	if isUnambiguous(path) {
		if s.visibilityByRules(strings.TrimLeft(path, "/")) != Public {
			return Private
		}
		return Public
	}
	variants, ok := pathVariants(path)
	if !ok {
		return Private
	}
	for _, variant := range variants {
		if s.visibilityByRules(variant) != Public {
			return Private
		}
	}
	return Public
}

// KindWebSocket is the request kind used instead of the method for upgrades to WebSocket or another protocol.
const KindWebSocket = "WS"

// Wakes reports whether a request wakes the function and keeps it awake. kind is the request's method or
// KindWebSocket, and path is given as for NormalizePath. HasNoWakeHeader checks the other headers.
func (s *Specification) Wakes(kind, path, userAgent string) bool {
	if len(s.NoWakePaths) > 0 {
		path = NormalizePath(path)
		if slices.ContainsFunc(s.NoWakePaths, func(entry string) bool { return s.matchesNoWakePath(entry, kind, path) }) {
			return false
		}
	}
	return len(s.NoWakeUserAgents) == 0 || s.matchNoWakeUserAgent(userAgent) == ""
}

// HasNoWakeHeader reports whether a request's header matches one of NoWakeHeaders, ignoring case.
func (s *Specification) HasNoWakeHeader(header map[string][]string) bool {
	return slices.ContainsFunc(s.NoWakeHeaders, func(f RequestFilter) bool { return f.matches("", "", header) })
}

// matchNoWakeUserAgent returns the first entry of NoWakeUserAgents that userAgent contains, or "".
func (s *Specification) matchNoWakeUserAgent(userAgent string) string {
	userAgent = strings.ToLower(userAgent)
	for _, substring := range s.NoWakeUserAgents {
		if strings.Contains(userAgent, strings.ToLower(substring)) {
			return substring
		}
	}
	return ""
}

// AsleepStatus returns the HTTP status with which to respond to a non-waking request while the function is
// asleep and healthy, as NoWakeStatuses configures it for userAgent. It returns 0, for the default response,
// if none is configured or the method is neither GET nor HEAD.
func (s *Specification) AsleepStatus(method, userAgent string) int {
	if len(s.NoWakeStatuses) == 0 || (method != "GET" && method != "HEAD") {
		return 0
	}
	return s.NoWakeStatuses[s.matchNoWakeUserAgent(userAgent)]
}

// AsleepStatusFor is like AsleepStatus, but falls back to the first entry of NoWakePaths that matches the request and
// has a status. That also applies to OPTIONS, with which HAProxy checks a path. path is given as for NormalizePath.
func (s *Specification) AsleepStatusFor(method, path, userAgent string) int {
	if status := s.AsleepStatus(method, userAgent); status != 0 {
		return status
	}
	return s.pathStatus(method, path)
}

// IsHealthCheck reports whether a request is a GET, HEAD or OPTIONS for an entry of NoWakePaths that has a success
// status. A user agent cannot make it one, because any caller can send that to any path.
func (s *Specification) IsHealthCheck(method, path string) bool {
	return s.pathStatus(method, path) != 0
}

func (s *Specification) pathStatus(method, path string) int {
	if method != "GET" && method != "HEAD" && method != "OPTIONS" {
		return 0
	}
	path = NormalizePath(path)
	for _, entry := range s.NoWakePaths {
		if status := s.NoWakePathStatuses[entry]; status != 0 && s.matchesNoWakePath(entry, method, path) {
			if status == statusServiceUnavailable {
				return 0
			}
			return status
		}
	}
	return 0
}

// matchesNoWakePath reports whether an entry of NoWakePaths matches a request with a normalized path.
func (s *Specification) matchesNoWakePath(entry, kind, path string) bool {
	entryKind, prefix := cutRequestKind(entry)
	rest, ok := strings.CutPrefix(path, prefix)
	if !ok || (entryKind != "" && strings.TrimSuffix(entryKind, ":") != kind) {
		return false
	}
	endsWithSegment := rest == "" || rest[0] == '/' || prefix == "" || strings.HasSuffix(prefix, "/")
	return endsWithSegment || s.NoWakePathStatuses[entry] == 0
}

// cutRequestKind splits an HTTP method or KindWebSocket, with its colon, off an entry of NoWakePaths such as GET:mcp.
// Kinds are upper case, so a normalized path is never mistaken for one.
func cutRequestKind(entry string) (kind, path string) {
	name, path, ok := strings.Cut(entry, ":")
	if !ok || name == "" || strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return "", entry
	}
	return entry[:len(name)+1], path
}

func (s *Specification) hasPrivatePaths() bool {
	if s.DefaultVisibility != Public {
		return true
	}
	for i := range s.PathsStartWithVisibility {
		if s.PathsStartWithVisibility[i].Visibility != Public {
			return true
		}
	}
	return false
}

// visibilityByRules returns the visibility of a normalized path. A Private rule for `admin/` also covers `admin`,
// because many servers treat the two alike.
func (s *Specification) visibilityByRules(path string) Visibility {
	for i := range s.PathsStartWithVisibility {
		rule := &s.PathsStartWithVisibility[i]
		prefix := NormalizePath(rule.Path)
		if strings.HasPrefix(path, prefix) {
			return rule.Visibility
		}
		if rule.Visibility != Public && len(prefix) == len(path)+1 && prefix[len(path)] == '/' && prefix[:len(path)] == path {
			return rule.Visibility
		}
	}
	return s.DefaultVisibility
}

// isUnambiguous reports whether every server interprets path the same way, which allows a fast path without
// allocations. Such a path is lower-case ASCII without escapes or parameters, has no repeated slashes except
// at the start, and has no segment that begins or ends with a dot.
func isUnambiguous(path string) bool {
	path = strings.TrimLeft(path, "/")
	previous := byte('/')
	for i := range len(path) {
		c := path[i]
		switch {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-', c == '_', c == '~':
		case c == '.' || c == '/':
			if previous == '/' || (c == '/' && previous == '.') {
				return false
			}
		case c == '@' || c == ':' || c == '!' || c == '$' || c == '&' || c == '\'' || c == '(' || c == ')' || c == '*' ||
			c == '+' || c == ',' || c == '=':
		default:
			return false
		}
		previous = c
	}
	return previous != '.'
}

// Limits on the interpretations of one path, which keep a crafted path cheap. A path that exceeds them is
// Private.
const (
	maxVariants     = 64
	maxVariantBytes = 32 << 10 // total size of all variants
)

// pathVariants returns the ways in which servers may interpret path: the results of applying serverRewrites
// in any order, with slashes collapsed and leading slashes removed. It returns false if path has an invalid
// escape or too many variants.
func pathVariants(path string) ([]string, bool) {
	decoded, ok := percentDecode(path, true /* keepSeparators */)
	if !ok {
		return nil, false
	}
	variants := []string{foldCase(decoded)}
	totalBytes := len(decoded)
	for i := 0; i < len(variants); i++ {
		for _, rewrite := range serverRewrites {
			next := rewrite(variants[i])
			if slices.Contains(variants, next) {
				continue
			}
			totalBytes += len(next)
			if len(variants) == maxVariants || totalBytes > maxVariantBytes {
				return nil, false
			}
			variants = append(variants, next)
		}
	}
	for i := range variants {
		variants[i] = trimLeadingSlashes(collapseSlashes(variants[i]))
	}
	return variants, true
}

// serverRewrites are the transformations that various servers apply to a path before routing.
var serverRewrites = []func(string) string{
	func(s string) string { s, _ = percentDecode(s, false /* keepSeparators */); return foldCase(s) },
	func(s string) string { return strings.ReplaceAll(s, `\`, "/") },
	func(s string) string { return resolveDotSegments(s, true /* keepEmpty */) },
	func(s string) string { return resolveDotSegments(collapseSlashes(s), false /* keepEmpty */) },
	withoutParameters,
	withoutControlChars,
	trimSegmentEnds,
	lookAlikesToASCII,
	// Some servers end the path at a decoded "?", "#" or NUL.
	func(s string) string {
		if i := strings.IndexAny(s, "?#\x00"); i >= 0 {
			return s[:i]
		}
		return s
	},
}

// percentDecode decodes s once. If keepSeparators is true, encoded slashes and backslashes stay encoded, in
// lower case. An invalid escape is left unchanged and makes the second result false.
func percentDecode(s string, keepSeparators bool) (string, bool) {
	if strings.IndexByte(s, '%') < 0 {
		return s, true
	}
	ok := true
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b = append(b, s[i])
			continue
		}
		if i+2 >= len(s) || !isHex(s[i+1]) || !isHex(s[i+2]) {
			ok = false
			b = append(b, '%')
			continue
		}
		c := unhex(s[i+1])<<4 | unhex(s[i+2])
		if keepSeparators && (c == '/' || c == '\\') {
			b = append(b, '%', s[i+1]|0x20, s[i+2]|0x20)
		} else {
			b = append(b, c)
		}
		i += 2
	}
	return string(b), ok
}

func isHex(c byte) bool {
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F')
}

func unhex(c byte) byte {
	if c <= '9' {
		return c - '0'
	}
	return (c | 0x20) - 'a' + 10
}

// collapseSlashes replaces each run of slashes with a single one.
func collapseSlashes(s string) string {
	for strings.Contains(s, "//") {
		s = strings.ReplaceAll(s, "//", "/")
	}
	return s
}

func trimLeadingSlashes(s string) string { return strings.TrimLeft(s, "/") }

// resolveDotSegments removes `.` and `..` segments; `..` at the root is dropped. If keepEmpty is true, `..`
// can remove the empty segment between two slashes, as in RFC 3986.
func resolveDotSegments(s string, keepEmpty bool) string {
	if !strings.Contains(s, ".") {
		return s
	}
	s = trimLeadingSlashes(s)
	var kept []string
	endsWithDots := false // a final dot segment leaves a trailing slash
	for segment := range strings.SplitSeq(s, "/") {
		endsWithDots = segment == "." || segment == ".."
		switch {
		case segment == ".":
		case segment == "..":
			kept = kept[:max(0, len(kept)-1)]
		case segment == "" && !keepEmpty && len(kept) == 0:
		default:
			kept = append(kept, segment)
		}
	}
	resolved := strings.Join(kept, "/")
	if endsWithDots && resolved != "" && !strings.HasSuffix(resolved, "/") {
		resolved += "/"
	}
	return resolved
}

// withoutParameters cuts each segment at its first `;`, as servlet containers do.
func withoutParameters(s string) string {
	if strings.IndexByte(s, ';') < 0 {
		return s
	}
	segments := strings.Split(s, "/")
	for i := range segments {
		segments[i], _, _ = strings.Cut(segments[i], ";")
	}
	return strings.Join(segments, "/")
}

// withoutControlChars drops control characters, as URL parsers of browsers do.
func withoutControlChars(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return -1
		}
		return r
	}, s)
}

// trimSegmentEnds drops trailing dots and spaces from each segment, as Windows does with file names.
func trimSegmentEnds(s string) string {
	segments := strings.Split(s, "/")
	for i, segment := range segments {
		segment = strings.TrimRight(segment, " ")
		if segment != "." && segment != ".." {
			segment = strings.TrimRight(segment, " .")
		}
		segments[i] = segment
	}
	return strings.Join(segments, "/")
}

// lookAlikesToASCII converts overlong UTF-8 encodings (%c0%af), and the full-width and fraction forms that
// Unicode compatibility mappings turn into ASCII, to those ASCII characters.
func lookAlikesToASCII(s string) string {
	if isASCII(s) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && size == 1 {
			if c, n := decodeOverlong(s[i:]); n > 0 {
				b.WriteByte(c)
				i += n
				continue
			}
			b.WriteByte(s[i])
			i++
			continue
		}
		i += size
		switch {
		case r >= 0xFF01 && r <= 0xFF5E:
			r += '!' - 0xFF01
		case r == 0x2044 || r == 0x2215:
			r = '/'
		case r == 0x2024:
			r = '.'
		}
		b.WriteRune(r)
	}
	return foldCase(b.String())
}

// decodeOverlong decodes an ASCII character encoded in two to four bytes at the start of s, and returns it
// with its length. The length is 0 if there is none.
func decodeOverlong(s string) (byte, int) {
	isContinuation := func(i int) bool { return i < len(s) && s[i]&0xC0 == 0x80 }
	switch {
	case s[0]&0xFE == 0xC0 && isContinuation(1):
		return (s[0]&1)<<6 | s[1]&0x3F, 2
	case s[0] == 0xE0 && isContinuation(1) && isContinuation(2) && s[1] <= 0x81:
		return (s[1]&1)<<6 | s[2]&0x3F, 3
	case s[0] == 0xF0 && isContinuation(1) && isContinuation(2) && isContinuation(3) && s[1] == 0x80 && s[2] <= 0x81:
		return (s[2]&1)<<6 | s[3]&0x3F, 4
	}
	return 0, 0
}

// foldCase maps all case variants of a letter to the same rune, even if there are more than two (the Kelvin
// sign becomes k).
func foldCase(s string) string {
	if isASCII(s) {
		return strings.ToLower(s)
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && size == 1 {
			b.WriteByte(s[i]) // invalid UTF-8 is kept as it is
			i++
			continue
		}
		i += size
		lowest := r
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			lowest = min(lowest, other)
		}
		b.WriteRune(unicode.ToLower(lowest))
	}
	return b.String()
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
