package storedrequest

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Headers that tie a stream message to the attempt of the async call that publishes it.
const (
	// HeaderProducerToken comes with each attempt, and the function may copy it into the messages that it publishes.
	HeaderProducerToken = "SlimFaas-Producer-Token"

	// Subscribers get these three in place of the token.
	headerProducerExecutionID = "SlimFaas-Producer-Execution-Id"
	headerProducerTryNumber   = "SlimFaas-Producer-Try-Number"
	headerProducerAttemptID   = "SlimFaas-Producer-Attempt-Id"
)

// NewProducerToken returns the token of an attempt, which grants nothing. It has a hash in place of the call's ID,
// because that ID would let subscribers finish the call and read its result. The fence tells apart the attempts that
// share a number, as after a busy response or a redrive.
func NewProducerToken(id callid.ID, attemptIndex uint32, fence uint64) string {
	sum := sha256.Sum256(id[:])
	token := hex.AppendEncode(make([]byte, 0, 64), sum[:len(id)])
	token = strconv.AppendUint(append(token, '.'), uint64(attemptIndex), 10)
	return string(strconv.AppendUint(append(token, '.'), fence, 10))
}

var producerTokenPattern = regexp.MustCompile(`^[0-9a-f]{32}\.[0-9]{1,10}\.[0-9]{1,20}$`)

// ParseProducerToken returns a request's producer token, or "" if it has none. The text of an error is for the caller.
func ParseProducerToken(h http.Header) (string, error) {
	values := h["Slimfaas-Producer-Token"]
	if len(values) == 0 {
		return "", nil
	}
	if len(values) > 1 || !producerTokenPattern.MatchString(values[0]) {
		return "", fmt.Errorf("%s must be the single, unchanged value that came with an async call", HeaderProducerToken)
	}
	return values[0], nil
}

// KeepProducer adds to a stream message the headers that name its producer, if h has a valid producer token.
func KeepProducer(stored *wire.StoredRequest, h http.Header) {
	token, _ := ParseProducerToken(h) // an invalid token names no producer
	if token == "" {
		return
	}
	parts := strings.Split(token, ".")
	execution, attemptIndex := parts[0], parts[1]
	stored.Headers = append(stored.Headers,
		&wire.Header{Name: headerProducerExecutionID, Values: []string{execution}},
		&wire.Header{Name: headerProducerTryNumber, Values: []string{attemptIndex}},
		&wire.Header{Name: headerProducerAttemptID, Values: []string{execution + "." + attemptIndex}})
}

// SpellProducerHeader returns the documented letter case of a producer's header, or false if name is another one.
func SpellProducerHeader(name string) (string, bool) {
	for _, spelling := range [...]string{
		HeaderProducerToken, headerProducerExecutionID, headerProducerTryNumber, headerProducerAttemptID,
	} {
		if strings.EqualFold(name, spelling) {
			return spelling, true
		}
	}
	return "", false
}
