package streamapi

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// headerProducerKey is the idempotency key of SlimFaas for .NET, in canonical form. Unlike Idempotency-Key, it belongs
// to the attempt whose producer token the request has. It takes precedence, because a function that forwards the
// headers of its call sends the same Idempotency-Key with all of its messages.
const headerProducerKey = "Slimfaas-Idempotency-Key"

const maxProducerKeyRunes = 256

func hasIdempotencyKey(header http.Header) bool {
	return header[storedrequest.HeaderIdempotencyKey] != nil || header[headerProducerKey] != nil
}

// parseIdempotencyKey returns the request's idempotency key, or "" if it has no valid one.
func parseIdempotencyKey(header http.Header) (string, error) {
	if header[headerProducerKey] != nil {
		return parseProducerKey(header)
	}
	values := header[storedrequest.HeaderIdempotencyKey]
	if values == nil {
		return "", nil
	}
	options, err := storedrequest.ParseCallOptions(http.Header{storedrequest.HeaderIdempotencyKey: values})
	if err != nil {
		return "", err
	}
	return options.IdempotencyKey, nil
}

// parseProducerKey returns the value of headerProducerKey, joined with the producer token if there is one. An invalid
// token voids the key, which the messages of other attempts may have too.
func parseProducerKey(header http.Header) (string, error) {
	values := header[headerProducerKey]
	if len(values) != 1 || values[0] == "" || utf8.RuneCountInString(values[0]) > maxProducerKeyRunes {
		return "", fmt.Errorf("SlimFaas-Idempotency-Key must be a single value of 1 to %d characters", maxProducerKeyRunes)
	}
	token, err := storedrequest.ParseProducerToken(header)
	if err != nil {
		return "", err
	}
	if token == "" {
		return values[0], nil
	}
	return token + "\n" + values[0], nil // no header value has a line break
}

// setKeys sets the Key and FormKey of m. They cover who the publisher is, so that nobody can suppress a message by
// publishing it first to other subscribers or with fewer permissions. bodyHash is nil if the body is in stored.
func setKeys(
	m *wire.PublishMessage, key string, info *httpapi.RequestInfo, stored *wire.StoredRequest,
	bodyHash *storedrequest.BodyHash,
) {
	hashKey := func(fingerprint []byte) []byte {
		caller := m.GetCaller()
		sum := sha256.Sum256(fmt.Appendf(nil, "%x %x %x %x %t %t", key, fingerprint, info.Caller.KeyHolder,
			caller.GetNamespace(), caller.GetInNamespace(), stored.GetPublisher().GetExternal()))
		return sum[:]
	}
	exact, form := storedrequest.Fingerprint(stored), storedrequest.FormFingerprint(stored)
	if bodyHash != nil {
		exact, form = bodyHash.Fingerprints(stored)
	}
	m.Key = hashKey(exact[:])
	if form != nil {
		m.FormKey = hashKey(form)
	}
}

// reportKey tells the publisher of a stored message what became of its Idempotency-Key. outcome comes from the queue.
func reportKey(w http.ResponseWriter, outcome string, parseErr error) {
	const format = "Idempotency-Key is ignored, so a retry would publish the message again: %v"
	switch {
	case parseErr != nil:
		httpapi.AddWarning(w, format, parseErr)
	case outcome == wire.PublishKeyRepeated:
		httpapi.MarkDuplicate(w)
	case outcome == wire.PublishKeyOverQuota:
		httpapi.AddWarning(w, format, "streams have reached their quota of keys (QUEUE_MAX_IDEMPOTENCY_KEYS)")
	}
}

// warnAboutCallOptions names the options of async calls that a publisher has set.
func warnAboutCallOptions(w http.ResponseWriter, header http.Header) {
	for _, name := range [...]string{
		storedrequest.HeaderDelay, storedrequest.HeaderMaxAge, storedrequest.HeaderKeepResult,
	} {
		if header[name] != nil {
			httpapi.AddWarning(w, "%s is ignored: it applies to async calls, not to stream messages",
				strings.Replace(name, "Slimfaas", "SlimFaas", 1))
		}
	}
}
