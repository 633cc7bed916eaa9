package asyncapi_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestKeptResultGoesOnlyToItsCredentials(t *testing.T) {
	t.Parallel()
	const (
		keep      = "SlimFaas-Keep-Result: 1h"
		ci        = "SlimFaas-Api-Key: the-key-of-the-ci"
		partner   = "SlimFaas-Api-Key: the-key-of-a-partner"
		alice     = "Authorization: Bearer alice"
		bob       = "Authorization: Bearer bob"
		session   = "Cookie: session=1"
		otherUser = "Cookie: session=2"
	)
	for name, c := range map[string]struct {
		first, repeat []string
		wantStatus    int
	}{
		"no credentials":             {[]string{keep}, []string{keep}, 202},
		"same token, other cookie":   {[]string{keep, alice, session}, []string{keep, alice, otherUser}, 202},
		"same API key, other token":  {[]string{keep, ci, alice}, []string{keep, ci, bob}, 422},
		"same API key in both forms": {[]string{keep, ci}, []string{keep, "Authorization: Bearer the-key-of-the-ci"}, 202},
		"other X-Api-Key":            {[]string{keep, "X-Api-Key: ann"}, []string{keep, "X-Api-Key: bob"}, 422},
		"same cookie":                {[]string{keep, session}, []string{keep, session}, 202},
		"first call keeps no result": {[]string{alice}, []string{keep, bob}, 202},
		"other token":                {[]string{keep, alice}, []string{keep, bob}, 422},
		"repeat asks for no result":  {[]string{keep, alice}, []string{bob}, 422},
		"other API key":              {[]string{keep, ci, alice}, []string{keep, partner, alice}, 422},
		"other cookie":               {[]string{keep, session}, []string{keep, otherUser}, 422},
		"anonymous repeat":           {[]string{keep, alice}, []string{keep}, 422},
		"anonymous first call":       {[]string{keep}, []string{keep, alice}, 422},
	} {
		fx := apitest.NewAsyncFixture(t)
		fx.API.CallerKeys = apitest.LoadKeys(t, "ci the-key-of-the-ci\npartner the-key-of-a-partner\n")
		send := func(peer string, headers []string) *httptest.ResponseRecorder {
			return apitest.DoRequest(fx.API.PublicHandler(), peer, "POST", "/async-function/fibonacci/export",
				append([]string{"Idempotency-Key: export"}, headers...)...)
		}
		send(apitest.ExternalPeer, c.first)
		fx.StoredCall = &wire.Call{Attributes: []byte(fx.LastOptions.Attributes)}
		if path, isPrivate := storedrequest.CalledPath(fx.StoredCall); path != "/export" || isPrivate {
			t.Errorf("%s: CalledPath() = %q, %t, want /export, false", name, path, isPrivate)
		}
		fx.IsDuplicate = true
		w := send("192.0.2.77:5", c.repeat)
		hasID := strings.Contains(fmt.Sprint(w.Header(), w.Body), apitest.CallID)
		if wantID := c.wantStatus == 202; w.Code != c.wantStatus || hasID != wantID {
			t.Errorf("%s: status = %d, has the ID: %t, want %d, %t", name, w.Code, hasID, c.wantStatus, wantID)
		}
		fx.GetCallErr = errors.New("gone")
		if w := send("192.0.2.77:5", c.repeat); w.Code != 503 || callIDHeader(w) != "" {
			t.Errorf("%s, unreadable first call: status = %d with the ID %q, want 503 without", name, w.Code, callIDHeader(w))
		}
	}
}

func TestResultIsUnpackedUnlessReaderAcceptsGzip(t *testing.T) {
	t.Parallel()
	const content = `{"orders": 42}`
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	if _, err := io.WriteString(packer, content); err != nil || packer.Close() != nil {
		t.Fatal(err)
	}
	fx := apitest.NewAsyncFixture(t)
	fx.StoredCall = &wire.Call{Function: "fibonacci", FinishedUnixMs: 1}
	fx.StoredResponse = &wire.StoredAnswer{
		Status:  200,
		Headers: []*wire.Header{{Name: "Content-Encoding", Values: []string{"gzip"}}},
		Body:    packed.Bytes(),
	}
	for header, wantEncoding := range map[string]string{
		"X: y": "", "Accept-Encoding: br": "", "Accept-Encoding: *, gzip;q=0": "",
		"Accept-Encoding: br, GZIP; q=0.5": "gzip", "Accept-Encoding: *": "gzip",
	} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
			"/async-calls/"+apitest.CallID+"/result", header)
		wantBody := map[string]string{"": content, "gzip": packed.String()}[wantEncoding]
		if got := w.Header().Get("Content-Encoding"); got != wantEncoding || w.Body.String() != wantBody {
			t.Errorf("%s: result = %q with the encoding %q, want %q with %q", header, w.Body, got, wantBody, wantEncoding)
		}
	}
}
