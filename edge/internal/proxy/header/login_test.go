package header

import "testing"

func TestIsConnectionLogin(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{
		"NTLM abc": true, "ntlm abc": true, "Negotiate abc": true, "nEGOTIATE\tabc": true, "NTLM": true, "NTLMabc": true,
		" \tNTLM abc": true, "\u00a0NTLM abc": true, `"NTLM" abc`: true, "Basic abc, NTLM abc": true, ",Negotiate": true,
		"Nego2 abc": true, "Kerberos abc": true,
		"": false, "Basic NTLM": false, "Bearer negotiate": false, `Digest username="ntlm", nonce="a", nc=1`: false,
		"AWS4-HMAC-SHA256 Credential=a, SignedHeaders=host, Signature=b": false,
	} {
		if got := HasConnectionLogin(Header{"Authorization": {"Basic abc", value}}); got != want {
			t.Errorf("%q: %t, want %t", value, got, want)
		}
	}
}
