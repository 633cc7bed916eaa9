// Package data defines the HTTP contract of the /data routes, a key-value store. The edge (the proxy), the
// queue (which stores the data) and the CLI share its limits, ID rules, JSON bodies and errors. The routes
// store items in three tables: sets (plain values), hashsets and files.
package data

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits on the size of a value and the length of an ID. They match those of SlimFaas for .NET.
const (
	MaxValueBytes = 1 << 20
	MaxIDLength   = 200
)

// Error messages that SlimFaas for .NET sends as a JSON string with status 400. Its clients compare the text.
const (
	InvalidID  = "Invalid id."
	InvalidTTL = "Invalid ttl."
	MissingBy  = "Missing by." // an increment lacks its "by" parameter
)

// IDRule describes valid IDs to users.
const IDRule = "An ID must consist of 1 to 200 letters, digits, dots, underscores and hyphens."

// HeaderDetail is the response header that explains an error whose body cannot change, because clients
// compare it.
const HeaderDetail = "SlimFaas-Detail"

// WriteInvalidID responds to a request with an ID that ValidID rejects.
func WriteInvalidID(w http.ResponseWriter) {
	w.Header().Set(HeaderDetail, IDRule)
	WriteText(w, http.StatusBadRequest, InvalidID)
}

// TableName returns a table's path segment: sets, hashsets or files.
func TableName(t wire.DataTable) string {
	return strings.ToLower(strings.TrimPrefix(t.String(), "DATA_TABLE_"))
}

// ValidID reports whether id matches ^[A-Za-z0-9._-]{1,200}$.
func ValidID(id string) bool {
	return id != "" && len(id) <= MaxIDLength && !strings.ContainsFunc(id, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}

// IsReservedID reports whether id is one of the file IDs that SlimFaas for .NET uses internally.
func IsReservedID(id string) bool {
	rest, ok := strings.CutPrefix(id, "sf-internal-")
	return ok && strings.HasSuffix(rest, "-internal")
}

// Query holds query parameters by lower-case name, because SlimFaas for .NET ignores their case.
type Query map[string]string

// ParseQuery parses a raw query string. The first of duplicate parameters wins, and values are trimmed. A
// value with an invalid escape is kept as sent, so that it is later rejected instead of being treated as
// absent.
func ParseQuery(raw string) Query {
	if raw == "" {
		return nil
	}
	q := Query{}
	for pair := range strings.SplitSeq(raw, "&") {
		name, value, _ := strings.Cut(pair, "=")
		name = strings.ToLower(unescapeOrKeep(name))
		if _, isDuplicate := q[name]; !isDuplicate {
			q[name] = strings.TrimSpace(unescapeOrKeep(value))
		}
	}
	return q
}

func unescapeOrKeep(text string) string {
	if plain, err := url.QueryUnescape(text); err == nil {
		return plain
	}
	return text
}

// ListEntry is an entry in the listing of a table.
type ListEntry struct {
	ID string `json:"id"`
	// Ticks is the expiry time in .NET ticks. If the item never expires, it is -1, or null for hashsets.
	Ticks *int64 `json:"expireAtUtcTicks"`
	// Size, in bytes, is set only if the request had details=true. So are ContentType and FileName, for a
	// file that has them.
	Size        *uint64 `json:"size,omitempty"`
	ContentType string  `json:"contentType,omitempty"`
	FileName    string  `json:"fileName,omitempty"`
}

// .NET counts ticks of 100 ns from the year 1.
const (
	ticksPerMs  = 10_000
	ticksAt1970 = 621_355_968_000_000_000
	// MaxExpiryUnixMs is the end of the year 9999. Clients of SlimFaas for .NET cannot represent a later
	// time.
	MaxExpiryUnixMs = 253_402_300_799_999
)

// UnixMsToTicks converts Unix milliseconds to .NET ticks.
func UnixMsToTicks(unixMs int64) int64 { return unixMs*ticksPerMs + ticksAt1970 }

// ExpiresAt returns when the item expires, or the zero time if it never does.
func (l ListEntry) ExpiresAt() time.Time {
	if l.Ticks == nil || *l.Ticks < 0 {
		return time.Time{}
	}
	return time.UnixMilli((*l.Ticks - ticksAt1970) / ticksPerMs)
}

// Summary is the response of GET /data, for operators.
type Summary struct {
	Sets     TableUsage `json:"Sets"`
	Hashsets TableUsage `json:"Hashsets"`
	Files    TableUsage `json:"Files"`
	// UsedBytes is the usage that counts against LimitBytes. Each item counts as at least 1 KiB, and files
	// that are being written or deleted are included.
	UsedBytes  uint64         `json:"UsedBytes"`
	LimitBytes uint64         `json:"LimitBytes"`
	EndingSoon []ExpiringItem `json:"EndingSoon"` // the next items to expire, across namespaces
}

// TableUsage is the number and total size of the items in one table.
type TableUsage struct {
	Count uint64 `json:"Count"`
	Bytes uint64 `json:"Bytes"`
}

// ExpiringItem is an item with an expiry time.
type ExpiringItem struct {
	Table     string `json:"Table"`
	Namespace string `json:"Namespace"` // empty for SlimFaas's own namespace
	ID        string `json:"Id"`
	Bytes     uint64 `json:"Bytes"`
	// EndsAt is when the item expires.
	EndsAt time.Time `json:"EndsAt"`
}

// NotFound returns the problem (an RFC 9457 error response) for a missing ID. A caller without access gets
// the same one, so that it cannot tell which IDs exist.
func NotFound() problem.Problem {
	return problem.FromCode(wire.Code_CODE_NOT_FOUND,
		"This ID does not exist, or the caller may not access data. Data is private unless EDGE_DATA_VISIBILITY is Public.")
}

// Unavailable returns the problem for a request that had no effect because the queue, which stores the data,
// is unavailable. The title says SlimData, the name of the data store in SlimFaas for .NET.
func Unavailable(reason string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "Nothing was changed: "+reason)
	p.Title = "SlimData is unavailable"
	p.Extra = map[string]any{"outcome": "none"}
	return p
}

// OutcomeUnknown returns the problem for a write that was submitted to the queue and may or may not have been
// applied. The advice in it depends on whether the write had an Idempotency-Key header.
func OutcomeUnknown(hasIdempotencyKey bool) problem.Problem {
	advice := "Read the item to check. Writes with an Idempotency-Key are safe to retry."
	if hasIdempotencyKey {
		advice = "Retry with the same Idempotency-Key, and the write will be applied only once."
	}
	p := problem.FromCode(wire.Code_CODE_UNKNOWN,
		"The queue did not confirm the write, so it may or may not have been applied. "+advice)
	p.Title = "SlimData is unavailable"
	p.Extra = map[string]any{"outcome": "unknown"}
	return p
}

// Busy returns the problem for a request that had no effect for lack of capacity, and should be retried after
// the given delay.
func Busy(reason string, retryAfter time.Duration) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_FULL, "Nothing was changed: "+reason)
	p.Title = "SlimData is busy"
	p.RetryAfter = retryAfter
	p.Extra = map[string]any{"outcome": "none"}
	return p
}

// TooLarge returns the problem for an item that exceeds a size limit. Retrying does not help.
func TooLarge(detail string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_TOO_LARGE, detail)
	p.Title = "Payload too large"
	return p
}

// WriteProblem writes p as the response. Its "outcome" field, which tells the client whether the write may
// have been applied, is repeated in the Outcome header.
func WriteProblem(w http.ResponseWriter, p problem.Problem) {
	if outcome, ok := p.Extra["outcome"].(string); ok {
		w.Header().Set("Outcome", outcome)
	}
	problem.Write(w, p)
}

// WriteText writes an error response whose body is text as a JSON string, as SlimFaas for .NET does. If w has
// a problem.Renderer, which formats errors differently, the renderer produces the body instead. text must not
// need JSON escaping.
func WriteText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	body, rendered := problem.Render(w, problem.Problem{Status: status, Title: http.StatusText(status), Detail: text})
	if !rendered {
		body = []byte(`"` + text + `"`)
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
