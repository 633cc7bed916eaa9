package header

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"
)

// HasConnectionLogin reports whether a request header has credentials for which IsConnectionLogin is true.
func HasConnectionLogin(h Header) bool {
	return slices.ContainsFunc(h["Authorization"], IsConnectionLogin)
}

// IsConnectionLogin reports whether a value of Authorization may log in the whole connection instead of one request,
// as NTLM and Negotiate do (RFC 4559 §6), and Microsoft's variants Nego2 and Kerberos. Servers parse the field
// loosely, so it is enough that any item of a comma-separated list starts like one of these schemes.
func IsConnectionLogin(authorization string) bool {
	for item := range strings.SplitSeq(authorization, ",") {
		item = strings.TrimLeftFunc(item, isNotLetter)
		if hasFieldPrefix(item, "ntlm") || hasFieldPrefix(item, "nego") || hasFieldPrefix(item, "kerberos") {
			return true
		}
	}
	return false
}

func isNotLetter(c rune) bool { return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') }

// NTLMStep is the place of a request in an NTLM handshake.
type NTLMStep int

// The steps are named after the messages of MS-NLMP.
const (
	NoNTLM           NTLMStep = iota
	NTLMNegotiate             // asks for a challenge
	NTLMAuthenticate          // replies to the challenge
)

// NTLMStepOf finds the NTLM message in a request's credentials. The scheme Negotiate may wrap it in SPNEGO.
func NTLMStepOf(h Header) NTLMStep {
	values := h["Authorization"]
	if len(values) == 0 || !IsConnectionLogin(values[0]) {
		return NoNTLM
	}
	_, encoded, _ := strings.Cut(values[0], " ")
	token, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded)) // the part before an error is enough
	switch {
	case bytes.Contains(token, []byte("NTLMSSP\x00\x01")):
		return NTLMNegotiate
	case bytes.Contains(token, []byte("NTLMSSP\x00\x03")):
		return NTLMAuthenticate
	}
	return NoNTLM
}
