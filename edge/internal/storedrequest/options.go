package storedrequest

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Request headers with which a caller sets the options of an async call, in canonical form.
const (
	HeaderIdempotencyKey = "Idempotency-Key"
	HeaderDelay          = "Slimfaas-Delay"
	HeaderMaxAge         = "Slimfaas-Max-Age"
	// HeaderKeepResult sets CallOptions.ResultTTL.
	HeaderKeepResult = "Slimfaas-Keep-Result"
)

// CallOptions are the options of an async call. The zero value selects the defaults.
type CallOptions struct {
	Delay          time.Duration // delay before the first attempt
	MaxAge         time.Duration // age of the call after which no attempt starts
	ResultTTL      time.Duration // how long the function's response is stored
	IdempotencyKey string
	// CallerKind is the class of the caller, and selects the queue quota that the call counts against. Caller
	// scopes IdempotencyKey to one caller.
	CallerKind wire.CallerKind
	Caller     CallerID
	// Workload identifies the Kubernetes workload behind the function name when the call is accepted, so that
	// the call is not delivered to another workload that later takes the name.
	Workload string
	// Attributes are the result of EncodeAttributes or WithCredentials.
	Attributes string
	// OrderingKey is the result of access.Principal.OrderingKey, or 0.
	OrderingKey uint64
}

// CallerID is an opaque identifier that is the same for all requests of one caller.
type CallerID [8]byte

// ParseCallOptions reads the options from the headers of a call. The text of an error is meant for the
// caller.
func ParseCallOptions(h http.Header) (opts CallOptions, err error) {
	var errs []error
	for _, option := range []struct {
		name, displayName string
		dest              *time.Duration
		minimum, maximum  time.Duration
	}{
		{HeaderDelay, "SlimFaas-Delay", &opts.Delay, 0, wire.MaxDelay},
		{HeaderMaxAge, "SlimFaas-Max-Age", &opts.MaxAge, time.Millisecond, wire.MaxAge},
		{HeaderKeepResult, "SlimFaas-Keep-Result", &opts.ResultTTL, time.Millisecond, wire.MaxResultRetention},
	} {
		values := h[option.name]
		if len(values) == 0 {
			continue
		}
		d, ok := parseDuration(values[0])
		if len(values) > 1 || !ok || d < option.minimum || d > option.maximum {
			errs = append(errs, fmt.Errorf(
				"%s must be a single duration (such as 90s or 1h30m) or number of seconds, from %s to %s",
				option.displayName, userinput.FormatDuration(option.minimum), userinput.FormatDuration(option.maximum)))
		}
		*option.dest = d
	}
	if values := h[HeaderIdempotencyKey]; len(values) > 0 {
		opts.IdempotencyKey = values[0]
		if len(values) > 1 || opts.IdempotencyKey == "" || len(opts.IdempotencyKey) > wire.MaxIdempotencyKey ||
			!utf8.ValidString(opts.IdempotencyKey) {
			errs = append(errs,
				fmt.Errorf("%s must be a single UTF-8 value of 1 to %d bytes", HeaderIdempotencyKey, wire.MaxIdempotencyKey))
		}
	}
	return opts, errors.Join(errs...)
}

// parseDuration parses whole seconds or a duration such as "1h30m" or "1d", and reports whether text is valid.
func parseDuration(text string) (time.Duration, bool) {
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second, true
	}
	return userinput.Duration(text, 0)
}

// Fingerprint returns a hash that tells a retry from a different request with the same idempotency key. It
// covers the method, path, query, Content-Type, Content-Encoding, ordering key and body. Other headers, such as dates,
// traces and tokens, may change between retries and are ignored.
func Fingerprint(r *wire.StoredRequest) [wire.RequestHashSize]byte {
	h, write := hashRequestMetadata(r, "")
	write(r.GetBody())
	return [wire.RequestHashSize]byte(h.Sum(nil))
}

// FingerprintStreamed is like Fingerprint for a request whose body was streamed, so that only its size and
// SHA-256 are known. The result never equals the Fingerprint of a request with an inline body.
func FingerprintStreamed(r *wire.StoredRequest, size uint64, bodyHash [sha256.Size]byte) [wire.RequestHashSize]byte {
	h, write := hashRequestMetadata(r, "")
	write([]byte("body elsewhere"))
	write(binary.BigEndian.AppendUint64(bodyHash[:], size))
	return [wire.RequestHashSize]byte(h.Sum(nil))
}

// hashRequestMetadata hashes the parts of r other than the body. write adds a length-prefixed value to h.
// contentType, unless it is empty, replaces that of r.
func hashRequestMetadata(r *wire.StoredRequest, contentType string) (h hash.Hash, write func([]byte)) {
	h = sha256.New()
	write = func(part []byte) {
		_, _ = h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part)))) // a hash never fails
		_, _ = h.Write(part)
	}
	for _, part := range []string{r.GetMethod(), r.GetPath(), r.GetQuery()} {
		write([]byte(part))
	}
	for _, name := range []string{"Content-Type", "Content-Encoding"} {
		for _, header := range r.GetHeaders() {
			if header.GetName() == name {
				for _, value := range header.GetValues() {
					if name == "Content-Type" && contentType != "" {
						value = contentType
					}
					write([]byte(value))
				}
			}
		}
		write(nil)
	}
	if key := r.OrderingKey(); key != "" {
		write([]byte(key))
	}
	return h, write
}

// Receipt identifies a call that the queue has stored durably.
type Receipt struct {
	ID string
	// IsDuplicate means that the request repeated an idempotency key, and that ID is that of the first call.
	IsDuplicate bool
}
