package streamapi

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// parseIdempotencyKey returns the request's Idempotency-Key, or "" if it has no valid one.
func parseIdempotencyKey(header http.Header) (string, error) {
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
