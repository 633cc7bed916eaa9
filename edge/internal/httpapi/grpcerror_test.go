package httpapi_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestOwnErrorsCarryGRPCStatus(t *testing.T) {
	t.Parallel()
	e := edgetest.Start(t, edgetest.Config{}, testkit.FreeAddresses(t, 1)[0])
	transport := &http.Transport{Protocols: &http.Protocols{}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for _, c := range []struct {
		path, contentType     string
		bodyBytes             int
		status                int
		grpcStatus, inMessage string
	}{
		{"/function/nobody/t.T/M", "application/grpc", 5, http.StatusNotFound, "12", "urn:slimfaas:"},
		{"/function/app/t.T/M", "application/grpc+proto", 2 << 20, http.StatusRequestEntityTooLarge, "8", "MaxBodySize"},
		{"/function/nobody/t.T/M", "application/grpc-web", 5, http.StatusNotFound, "", ""},
	} {
		resp, err := (&http.Client{Transport: transport}).Post("http://"+e.Addr+c.path, c.contentType,
			strings.NewReader(strings.Repeat("x", c.bodyBytes)))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		message, _ := url.PathUnescape(resp.Header.Get("Grpc-Message"))
		isTrailersOnly := len(body) == 0 && resp.Header.Get("Content-Type") == "application/grpc"
		if resp.StatusCode != c.status || resp.Header.Get("Grpc-Status") != c.grpcStatus ||
			!strings.Contains(message, c.inMessage) || isTrailersOnly != (c.grpcStatus != "") {
			t.Errorf("%+v: got %d, %v, %q", c, resp.StatusCode, resp.Header, body)
		}
	}
}
