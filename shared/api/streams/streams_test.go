package streams

import (
	"math"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func FuzzParseMessageID(f *testing.F) {
	generation := [16]byte{0x9f, 0x0c}
	for _, number := range []uint64{0, 42, math.MaxUint64} {
		id := string(AppendMessageID(nil, generation, number))
		if g, n, ok := ParseMessageID(id); !ok || g != generation || n != number {
			f.Errorf("%s is parsed as %x, %d, %t", id, g, n, ok)
		}
		f.Add(id)
	}
	f.Add(strings.Repeat("a", 32) + "_+0000000000000000001")
	f.Add(strings.Repeat("a", 32) + "_99999999999999999999")
	f.Add("_")
	f.Fuzz(func(t *testing.T, id string) {
		generation, number, ok := ParseMessageID(id)
		if ok && !strings.EqualFold(string(AppendMessageID(nil, generation, number)), id) {
			t.Errorf("%q is accepted, but is not the ID of message %d", id, number)
		}
	})
}

func TestAccessMatrix(t *testing.T) {
	scopes := []Scope{{}, {Private: true}, {Private: true, Namespace: "a"}}
	// Each expectation has the permissions to publish, read and administer, for each of the scopes.
	for name, c := range map[string]struct {
		caller         *wire.StreamCaller
		want, ifPublic string
	}{
		"external":  {&wire.StreamCaller{}, "p-- --- ---", "pra --- ---"},
		"untrusted": {&wire.StreamCaller{InNamespace: true, Namespace: "a"}, "p-- --- ---", "pra --- ---"},
		"function":  {&wire.StreamCaller{InNamespace: true, Trusted: true}, "pr- pr- ---", "pra pra ---"},
		"function in a": {
			&wire.StreamCaller{InNamespace: true, Namespace: "a", Trusted: true}, "pr- --- pr-", "pra --- pra",
		},
		"internal network": {&wire.StreamCaller{Internal: true}, "pr- pr- pr-", "pra pra pra"},
		"function in a, on an internal network": {
			&wire.StreamCaller{InNamespace: true, Namespace: "a", Internal: true}, "pr- -r- pr-", "pra -ra pra",
		},
		"operator network": {&wire.StreamCaller{Operator: true}, "pra -ra -ra", "pra -ra -ra"},
	} {
		for _, want := range []string{c.want, c.ifPublic} {
			var got []string
			for _, s := range scopes {
				letters := []byte("---")
				for i, may := range []bool{MayPublish(c.caller, s), MayRead(c.caller, s), MayAdminister(c.caller, s)} {
					if may {
						letters[i] = "pra"[i]
					}
				}
				got = append(got, string(letters))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%s (%v): %v, want %s", name, c.caller, got, want)
			}
			c.caller.PublicAdministration = true
		}
	}
}
