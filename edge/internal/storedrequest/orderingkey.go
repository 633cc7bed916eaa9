package storedrequest

import (
	"fmt"
	"net/http"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// HeaderOrderingKey is wire.HeaderOrderingKey in canonical form.
const HeaderOrderingKey = "Slimfaas-Ordering-Key"

// ParseOrderingKey returns a request's ordering key, or "" if it has none. The text of an error is for the caller.
func ParseOrderingKey(h http.Header) (string, error) {
	values := h[HeaderOrderingKey]
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(values) > 1 || key == "" || len(key) > wire.MaxOrderingKey || !utf8.ValidString(key) {
		return "", fmt.Errorf("%s must be a single UTF-8 value of 1 to %d bytes", wire.HeaderOrderingKey, wire.MaxOrderingKey)
	}
	return key, nil
}

// HasOrderingKey reports whether KeepOrderingKey has found a key for stored.
func HasOrderingKey(stored *wire.StoredRequest) bool {
	return headerValue(stored, wire.HeaderOrderingKey) != ""
}

// KeepOrderingKey copies a valid ordering key from h to stored, which has no other reserved header of the caller's.
func KeepOrderingKey(stored *wire.StoredRequest, h http.Header) {
	if values := h[HeaderOrderingKey]; len(values) > 0 {
		stored.Headers = append(stored.Headers, &wire.Header{Name: wire.HeaderOrderingKey, Values: values})
	}
}
