package storedrequest

import (
	"encoding/hex"
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestProducerTokenNamesOneAttemptAndHidesItsCall(t *testing.T) {
	id := callid.New()
	seen := map[string]bool{}
	for _, token := range []string{
		NewProducerToken(id, 0, 7), NewProducerToken(id, 0, 8), NewProducerToken(id, 1, 7),
		NewProducerToken(callid.New(), 0, 7), NewProducerToken(id, math.MaxUint32, math.MaxUint64),
	} {
		if seen[token] {
			t.Errorf("two attempts have the token %s, want one for each", token)
		}
		seen[token] = true
		if got, err := ParseProducerToken(http.Header{"Slimfaas-Producer-Token": {token}}); got != token {
			t.Errorf("ParseProducerToken() = %q, %v, want %q", got, err, token)
		}
		if strings.Contains(token, hex.EncodeToString(id[8:])) {
			t.Errorf("token = %s, want one without the call's ID %s", token, id)
		}
	}
}

func FuzzKeepProducer(f *testing.F) {
	for _, seed := range []string{NewProducerToken(callid.ID{}, 2, 9), "", "undefined", "a.1.2", "..", "a\r\nb: c"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		header := http.Header{"Slimfaas-Producer-Token": {token}}
		var stored wire.StoredRequest
		KeepProducer(&stored, header)
		if _, err := ParseProducerToken(header); err != nil {
			if len(stored.GetHeaders()) > 0 {
				t.Errorf("headers for the invalid token %q = %v, want none", token, stored.GetHeaders())
			}
			return
		}
		want := token[:strings.LastIndex(token, ".")]
		joined := headerValue(&stored, headerProducerExecutionID) + "." + headerValue(&stored, headerProducerTryNumber)
		if got := headerValue(&stored, headerProducerAttemptID); got != want || joined != want {
			t.Errorf("attempt ID = %q, and execution ID with number = %q, want %q for both", got, joined, want)
		}
	})
}
