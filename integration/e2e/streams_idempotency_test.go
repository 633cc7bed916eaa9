package e2e

import (
	"net/http"
	"strings"
)

func testStreamIdempotency(s streamClient) {
	const key = "Idempotency-Key: order-17"
	internal := s.on(operatorEdge, key)
	large := strings.Repeat("x", 2<<20)
	for _, c := range []struct {
		publisher streamClient
		request   string
	}{
		{s.on(plainEdge, key, asExternal), "/publish-stream/keyed/a 1"},
		{s.on(openEdge, key, asExternal, withKey), "/publish-stream/keyed/a 1"},
		{internal, "/publish-stream/keyed/a 1"}, {internal, "/publish-stream/keyed/a 2"},
		{internal, "/publish-stream/keyed/b 1"}, {internal, "/publish-stream/keyed-too/a 1"},
		{internal, "/data/streams/keyed " + large + "1"}, {internal, "/data/streams/keyed " + large + "2"},
	} {
		first := c.publisher.expect(http.StatusAccepted, "POST "+c.request)
		second := c.publisher.expect(http.StatusAccepted, "POST "+c.request, first.Body)
		if first.Header.Get("SlimFaas-Duplicate") != "" || second.Header.Get("SlimFaas-Duplicate") != "true" ||
			first.Header.Get("Warning")+second.Header.Get("Warning") != "" {
			s.t.Errorf("%.40s with %q got %v, and then %v", c.request, c.publisher.headers, first.Header, second.Header)
		}
	}
	s.on(plainEdge, key).publish("/publish-stream/keyed/a 1")
	s.expect(http.StatusOK, "GET /data/streams/keyed/metadata", `"RetainedMessageCount":7,`)

	for _, content := range []string{"tea", large} {
		publishForm := func(boundary string) (isDuplicate bool) {
			publisher := s.on(operatorEdge, key, "Content-Type: multipart/form-data; boundary="+boundary)
			body := "--" + boundary + "\r\n\r\n" + content + "\r\n--" + boundary + "--\r\n"
			got := publisher.expect(http.StatusAccepted, "POST /publish-stream/keyed-too/form "+body)
			return got.Header.Get("SlimFaas-Duplicate") == "true"
		}
		if first, second := publishForm("first"), publishForm("second"); first || !second {
			s.t.Errorf("two forms of %d bytes are duplicates: %t and %t, want false and true", len(content), first, second)
		}
	}

	for name, value := range map[string]string{
		"SlimFaas-Delay": "1h", "SlimFaas-Max-Age": "soon", "SlimFaas-Keep-Result": "1m", "Idempotency-Key": large[:201],
	} {
		got := s.on(operatorEdge, name+": "+value).expect(http.StatusAccepted, "POST /publish-stream/keyed")
		if warning := got.Header.Get("Warning"); !strings.Contains(warning, name+" is ignored") {
			s.t.Errorf("%s got the warning %q", name, warning)
		}
	}
	s.awaitAcknowledged("keyed", "joiner", s.publish("/publish-stream/keyed"))
}
