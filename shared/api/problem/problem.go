// Package problem writes SlimFaas's own error responses as application/problem+json (RFC 9457). It also maps
// the queue's result codes to HTTP statuses.
package problem

import (
	"encoding/json"
	"maps"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ContentType is the media type of a problem in JSON.
const ContentType = "application/problem+json"

// Problem types that more than one program uses. Clients rely on them, so they never change.
const (
	TypeInvalid     = "urn:slimfaas:invalid"
	TypeNotFound    = "urn:slimfaas:not-found"
	TypeConflict    = "urn:slimfaas:conflict"
	TypeStale       = "urn:slimfaas:stale" // the request was superseded, for example by a newer attempt
	TypeTooLarge    = "urn:slimfaas:too-large"
	TypeFull        = "urn:slimfaas:full" // a quota or capacity limit is reached
	TypeUnavailable = "urn:slimfaas:unavailable"
	TypeUnknown     = "urn:slimfaas:outcome-unknown" // the request may or may not have been applied
	TypeInternal    = "urn:slimfaas:internal"
	TypeNoReplica   = "urn:slimfaas:no-replica"
	TypePaused      = "urn:slimfaas:paused"       // an operator has paused the target
	TypeForbidden   = "urn:slimfaas:unauthorized" // the caller lacks credentials or permission
)

// Problem is one error response. Its JSON tags are not the wire format: Write builds the RFC 9457 object,
// with lower-case names.
type Problem struct {
	Type   string `json:"Type"`   // urn:slimfaas:…; defaults to about:blank
	Title  string `json:"Title"`  // the same for every problem of a type; defaults to the status text
	Status int    `json:"Status"` // defaults to 500
	Detail string `json:"Detail"` // what happened this time and what to do about it
	// RetryAfter, if positive, is sent as the Retry-After header, rounded up to whole seconds.
	RetryAfter time.Duration `json:"RetryAfter"`
	// Extra holds additional fields of the JSON object. They cannot replace the fields above.
	Extra map[string]any `json:"Extra"`
	// Advice continues Detail. It is kept apart so that a page can show more of the failure between the two.
	Advice string `json:"-"`
}

// Text returns Detail followed by Advice.
func (p Problem) Text() string {
	if p.Advice == "" {
		return p.Detail
	}
	return p.Detail + " " + p.Advice
}

// Write sends p as the response, in JSON unless w has a Renderer. It keeps other headers already set on w,
// except Content-Length.
func Write(w http.ResponseWriter, p Problem) {
	if p.Status == 0 {
		p.Status = http.StatusInternalServerError
	}
	if p.Type == "" {
		p.Type = "about:blank"
	}
	if p.Title == "" {
		p.Title = http.StatusText(p.Status)
	}
	body := Encode(p)
	h := w.Header()
	h.Del("Content-Length")
	h.Set("Content-Type", ContentType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if p.RetryAfter > 0 {
		h.Set("Retry-After", strconv.FormatInt(int64(math.Ceil(p.RetryAfter.Seconds())), 10))
	}
	if rendered, ok := Render(w, p); ok {
		body = rendered
	}
	w.WriteHeader(p.Status)
	_, _ = w.Write(body)
}

// Encode returns p as a line of JSON, without applying defaults. It is for a Renderer that adds fields.
func Encode(p Problem) []byte {
	fields := make(map[string]any, len(p.Extra)+4)
	maps.Copy(fields, p.Extra)
	fields["type"] = p.Type
	fields["title"] = p.Title
	fields["status"] = p.Status
	if detail := p.Text(); detail != "" {
		fields["detail"] = detail
	}
	body, err := json.Marshal(fields)
	if err != nil { // an unencodable Extra is a bug, but must not hide the problem itself
		body, _ = json.Marshal(map[string]any{"type": p.Type, "title": p.Title, "status": p.Status, "detail": p.Text()})
	}
	return append(body, '\n')
}

// problemsByCode maps the queue's result codes to HTTP problems.
var problemsByCode = map[wire.Code]Problem{
	wire.Code_CODE_INVALID:   {Type: TypeInvalid, Title: "Malformed request", Status: http.StatusBadRequest},
	wire.Code_CODE_NOT_FOUND: {Type: TypeNotFound, Title: "Not found", Status: http.StatusNotFound},
	wire.Code_CODE_CONFLICT:  {Type: TypeConflict, Title: "Conflict with the current state", Status: http.StatusConflict},
	wire.Code_CODE_STALE:     {Type: TypeStale, Title: "Superseded", Status: http.StatusConflict},
	wire.Code_CODE_TOO_LARGE: {Type: TypeTooLarge, Title: "Too large", Status: http.StatusRequestEntityTooLarge},
	wire.Code_CODE_FULL: {
		Type:       TypeFull,
		Title:      "Limit reached",
		Status:     http.StatusTooManyRequests,
		RetryAfter: time.Second,
	},
	wire.Code_CODE_UNAVAILABLE: {
		Type:       TypeUnavailable,
		Title:      "Queue unavailable",
		Status:     http.StatusServiceUnavailable,
		RetryAfter: time.Second,
	},
	wire.Code_CODE_UNKNOWN: {
		Type:       TypeUnknown,
		Title:      "Request outcome unknown",
		Status:     http.StatusServiceUnavailable,
		RetryAfter: time.Second,
	},
	wire.Code_CODE_INTERNAL: {Type: TypeInternal, Title: "Internal error", Status: http.StatusInternalServerError},
}

// FromCode returns the problem for a result code, with the given detail. An unknown code, or CODE_OK, gives
// an internal error.
func FromCode(code wire.Code, detail string) Problem {
	p, ok := problemsByCode[code]
	if !ok {
		p = problemsByCode[wire.Code_CODE_INTERNAL]
	}
	p.Detail = detail
	return p
}

// Status returns the HTTP status for a result code, which is 200 for CODE_OK.
func Status(code wire.Code) int {
	if code == wire.Code_CODE_OK {
		return http.StatusOK
	}
	return FromCode(code, "").Status
}
