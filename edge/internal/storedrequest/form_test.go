package storedrequest

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// newForm returns a request in whose content type and body each @ is the boundary.
func newForm(boundary, contentType, body string) *wire.StoredRequest {
	return &wire.StoredRequest{
		Method:  "POST",
		Path:    "/import",
		Headers: []*wire.Header{{Name: "Content-Type", Values: []string{strings.ReplaceAll(contentType, "@", boundary)}}},
		Body:    []byte(strings.ReplaceAll(body, "@", boundary)),
	}
}

func TestFormFingerprintIgnoresOnlyTheBoundary(t *testing.T) {
	t.Parallel()
	const contentType = "multipart/form-data; boundary=@"
	const body = "--@\r\nContent-Disposition: form-data; name=a\r\n\r\ntea --x\r\n--@\r\n\r\nmilk\r\n--@--\r\n"
	first := FormFingerprint(newForm("x", contentType, body))
	for name, c := range map[string]struct {
		form     *wire.StoredRequest
		wantSame bool
	}{
		"longer boundary":    {newForm("----formdata-undici-0123", contentType, body), true},
		"quoted boundary":    {newForm("a b", `Multipart/Form-Data;BOUNDARY="@"`, body), true},
		"other content":      {newForm("y", contentType, strings.Replace(body, "tea", "tee", 1)), false},
		"other field name":   {newForm("y", contentType, strings.Replace(body, "name=a", "name=b", 1)), false},
		"other last byte":    {newForm("y", contentType, body+" "), false},
		"two parts as one":   {newForm("y", contentType, strings.Replace(body, "\n--@\r", "\r", 1)), false},
		"other subtype":      {newForm("y", "multipart/mixed; boundary=@", body), false},
		"further parameters": {newForm("y", contentType+"; charset=latin1", body), false},
	} {
		want := FormFingerprint(c.form)
		if isSame := bytes.Equal(first, want); isSame != c.wantSame {
			t.Errorf("%s: has the same fingerprint: %t, want %t", name, isSame, c.wantSame)
		}
		for size := 1; size <= len(c.form.GetBody()); size++ {
			streamed := NewBodyHash(ContentTypeOf(c.form))
			for part := range slices.Chunk(c.form.GetBody(), size) {
				_, _ = streamed.Write(part)
			}
			if _, got := streamed.Fingerprints(c.form); !bytes.Equal(got, want) {
				t.Fatalf("%s: fingerprint in parts of %d bytes = %x, want %x", name, size, got, want)
			}
		}
	}
	for _, contentType := range []string{"", "text/plain; boundary=x", "multipart/form-data", "multipart/form-data; ="} {
		if got := FormFingerprint(newForm("x", contentType, body)); got != nil {
			t.Errorf("FormFingerprint() with the type %q = %x, want none", contentType, got)
		}
	}
}
