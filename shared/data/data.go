// Package data says what the routes of /data look like, for the edge, the queue and the command.
package data

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Limits of the original.
const (
	MaxValue = 1 << 20 // bytes of a value
	MaxID    = 200     // characters of an id
)

// Refusals that the original answers with 400 and a JSON string. Its clients compare the texts.
const (
	InvalidID  = "Invalid id."
	InvalidTTL = "Invalid ttl."
	MissingBy  = "Missing by."
)

// IDRule says which ids are valid.
const IDRule = "An id has 1 to 200 letters, digits, dots, underscores and hyphens."

// HeaderDetail explains an error whose body cannot change, because clients compare it.
const HeaderDetail = "SlimFaas-Detail"

// WriteInvalidID refuses an id that ValidID rejects.
func WriteInvalidID(w http.ResponseWriter) {
	w.Header().Set(HeaderDetail, IDRule)
	WriteText(w, http.StatusBadRequest, InvalidID)
}

// Name returns the segment of a table's paths: sets, hashsets or files.
func Name(t wire.DataTable) string {
	return strings.ToLower(strings.TrimPrefix(t.String(), "DATA_TABLE_"))
}

// ValidID says whether id fits ^[A-Za-z0-9._-]{1,200}$.
func ValidID(id string) bool {
	return id != "" && len(id) <= MaxID && !strings.ContainsFunc(id, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
	})
}

// Reserved says whether the original keeps this id of a file for itself.
func Reserved(id string) bool {
	rest, ok := strings.CutPrefix(id, "sf-internal-")
	return ok && strings.HasSuffix(rest, "-internal")
}

// Query is a query whose names are in lower case, because the original reads names in any case.
type Query map[string]string

// ParseQuery reads a query. Of a name that comes twice, the first value counts. Blanks around a value do not count.
// A value with a wrong escape stays as sent, so that its reader refuses the value instead of missing it.
func ParseQuery(raw string) Query {
	if raw == "" {
		return nil
	}
	q := Query{}
	for pair := range strings.SplitSeq(raw, "&") {
		name, value, _ := strings.Cut(pair, "=")
		name = strings.ToLower(unescaped(name))
		if _, known := q[name]; !known {
			q[name] = strings.TrimSpace(unescaped(value))
		}
	}
	return q
}

func unescaped(text string) string {
	if plain, err := url.QueryUnescape(text); err == nil {
		return plain
	}
	return text
}

// Listed is one line of a list.
type Listed struct {
	ID string `json:"id"`
	// Ticks is the end. Without an end, Ticks is -1, and null for hashsets.
	Ticks *int64 `json:"expireAtUtcTicks"`
}

// .NET counts ticks of 100 ns from the year 1.
const (
	ticksPerMs  = 10_000
	ticksAt1970 = 621_355_968_000_000_000
	// LastEnd is the end of the year 9999 in UTC milliseconds. The original's clients cannot read a later time.
	LastEnd = 253_402_300_799_999
)

// Ticks converts UTC milliseconds.
func Ticks(unixMs int64) int64 { return unixMs*ticksPerMs + ticksAt1970 }

// End returns when the listed item ends; zero: never.
func (l Listed) End() time.Time {
	if l.Ticks == nil || *l.Ticks < 0 {
		return time.Time{}
	}
	return time.UnixMilli((*l.Ticks - ticksAt1970) / ticksPerMs)
}

// Summary is the answer of GET /data, for operators.
type Summary struct {
	Sets     Sum `json:"Sets"`
	Hashsets Sum `json:"Hashsets"`
	Files    Sum `json:"Files"`
	// UsedBytes count against LimitBytes: each item with at least 1 KiB, and files on their way in or out.
	UsedBytes  uint64   `json:"UsedBytes"`
	LimitBytes uint64   `json:"LimitBytes"`
	EndingSoon []Ending `json:"EndingSoon"` // the next items that end, of all namespaces
}

// Sum is how much one table holds.
type Sum struct {
	Count uint64 `json:"Count"`
	Bytes uint64 `json:"Bytes"`
}

// Ending is an item that has an end.
type Ending struct {
	Table     string    `json:"Table"`
	Namespace string    `json:"Namespace"` // empty: that of SlimFaas
	ID        string    `json:"Id"`
	Bytes     uint64    `json:"Bytes"`
	EndsAt    time.Time `json:"EndsAt"`
}

// NotFound is the one answer for an id that is not there, and for a caller who may not know.
func NotFound() problem.Problem {
	return problem.FromCode(wire.Code_CODE_NOT_FOUND,
		"Nothing has this id, or the data is not for this caller. Data is private unless EDGE_DATA_VISIBILITY is Public.")
}

// Unavailable says that nothing was read or written, and why.
func Unavailable(why string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_UNAVAILABLE, "Nothing was done: "+why)
	p.Title, p.Extra = "SlimData is unavailable", map[string]any{"outcome": "none"}
	return p
}

// Older is the reason of Unavailable during an upgrade.
const Older = "a queue node runs an older release, which keeps no data. Finish the upgrade of the queue nodes."

// Unknown says that a write was handed to the queue, and that nobody knows the write's fate.
func Unknown(keyed bool) problem.Problem {
	advice := "Read the id, or send writes with an Idempotency-Key: such a write can be sent again."
	if keyed {
		advice = "Send the write again with the same Idempotency-Key: the write counts once."
	}
	p := problem.FromCode(wire.Code_CODE_UNKNOWN, "The write was handed to the queue, and may be done. "+advice)
	p.Title, p.Extra = "SlimData is unavailable", map[string]any{"outcome": "unknown"}
	return p
}

// Busy says that nothing was done for want of room, and that the caller should come again.
func Busy(why string, after time.Duration) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_FULL, "Nothing was done: "+why)
	p.Title, p.RetryAfter, p.Extra = "SlimData is busy", after, map[string]any{"outcome": "none"}
	return p
}

// TooLarge says that nothing was stored, and that coming again will not help.
func TooLarge(detail string) problem.Problem {
	p := problem.FromCode(wire.Code_CODE_TOO_LARGE, detail)
	p.Title = "Payload too large"
	return p
}

// WriteProblem answers with a problem. The header Outcome repeats the member of that name, as for async calls.
func WriteProblem(w http.ResponseWriter, p problem.Problem) {
	if outcome, ok := p.Extra["outcome"].(string); ok {
		w.Header().Set("Outcome", outcome)
	}
	problem.Write(w, p)
}

// WriteText sends an error as a JSON string, unless w has a problem.Renderer. The text needs no escapes.
func WriteText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	body, rendered := problem.Render(w, problem.Problem{Status: status, Title: http.StatusText(status), Detail: text})
	if !rendered {
		body = []byte(`"` + text + `"`)
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // the caller has gone when this fails
}
