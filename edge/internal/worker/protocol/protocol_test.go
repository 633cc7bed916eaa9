package protocol

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func mustParseRegistration(t *testing.T, configuration string) *Registration {
	t.Helper()
	r, err := ParseRegistration([]byte(`{"functionName":"My-Job","configuration":` + configuration + `}`))
	if err != nil {
		t.Fatalf("ParseRegistration() with the configuration %s: %v", configuration, err)
	}
	return r
}

func TestUnrecognizedValuesFailClosed(t *testing.T) {
	for configuration, want := range map[string]function.Visibility{
		`null`:                           function.Public,
		`{"defaultVisibility":null}`:     function.Public,
		`{"defaultVisibility":"public"}`: function.Public,
		`{"defaultVisibility":0}`:        function.Public,
		`{"defaultVisibility":1}`:        function.Private,
		`{"defaultVisibility":"Privat"}`: function.Private,
		`{"defaultVisibility":{}}`:       function.Private,

		`{"pathsStartWithVisibility":[{"path":"/admin","visibility":"Privat"}]}`:    function.Private,
		`{"pathsStartWithVisibility":[{"path":"/admin/*","visibility":"Private"}]}`: function.Private,
		`{"pathsStartWithVisibility":[{"visibility":"Private"}]}`:                   function.Private,
		`{"pathsStartWithVisibility":{"/admin/a":"Public","/admin":"Private"}}`:     function.Public,
		`{"pathsStartWithVisibility":{"/admin":"Private","/admin/a":"Public"}}`:     function.Private,
		`{"defaultVisibility":"Private","pathsStartWithVisibility":[{}]}`:           function.Private,
	} {
		if got := mustParseRegistration(t, configuration).Spec.PathVisibility("/admin/a"); got != want {
			t.Errorf("%s: %v, want %v", configuration, got, want)
		}
	}
	spec := mustParseRegistration(t, `{"defaultVisibility":"Private","defaultTrust":"trustd",
		"subscribeEvents":["a",{"name":"b","visibility":"Public"},{"name":"c","visibility":null}]}`).Spec
	want := []function.Subscription{
		{Name: "a", Visibility: function.Private}, {Name: "b"}, {Name: "c", Visibility: function.Private},
	}
	if !reflect.DeepEqual(spec.SubscribeEvents, want) || spec.DefaultTrust != function.Untrusted {
		t.Errorf("events %v, trust %v", spec.SubscribeEvents, spec.DefaultTrust)
	}
}

func TestNestedConfigurationIsApplied(t *testing.T) {
	r := mustParseRegistration(t, `{"configuration":
		"{\"DefaultAsync\":{\"HttpTimeout\":7,\"WaitForCallback\":false,\"HttpStatusSuccess\":[202,404]}}"}`)
	asyncConfig := r.Spec.Configuration.DefaultAsync
	if want := "my-job"; r.Name != want {
		t.Errorf("Name = %q, want %q", r.Name, want)
	}
	if asyncConfig.HttpTimeout != 7 {
		t.Errorf("DefaultAsync.HttpTimeout = %v, want 7", asyncConfig.HttpTimeout)
	}
	if asyncConfig.NoCallback {
		t.Error("DefaultAsync.NoCallback = true, want false")
	}
	if want := []int{404}; !reflect.DeepEqual(asyncConfig.HttpStatusSuccess, want) {
		t.Errorf("DefaultAsync.HttpStatusSuccess = %v, want %v", asyncConfig.HttpStatusSuccess, want)
	}
	if freeText := mustParseRegistration(t, `{"configuration":"version 2"}`); len(freeText.Warnings) > 0 {
		t.Errorf("free text: %q", freeText.Warnings)
	}
	if broken := mustParseRegistration(t, `{"configuration":"{oops"}`); len(broken.Warnings) == 0 {
		t.Error("broken JSON gets no warning")
	}
}

func TestFingerprintCoversAllSettingsButIgnoresOrder(t *testing.T) {
	configByFingerprint := map[string]string{}
	for _, configuration := range []string{
		`{}`, `{"dependsOn":["a"]}`, `{"subscribeEvents":["a"]}`, `{"subscribeEvents":[{"name":"a","visibility":1}]}`,
		`{"defaultVisibility":1}`, `{"defaultTrust":1}`, `{"pathsStartWithVisibility":{"a":0}}`,
		`{"configuration":"a"}`,
		`{"numberParallelRequest":1}`, `{"numberParallelRequestPerPod":1}`,
		`{"replicasStartAsSoonAsOneFunctionRetrieveARequest":true}`,
		`{"subscribeStreams":["a"]}`, `{"subscribeStreams":[{"name":"a","visibility":"Private"}]}`,
		`{"subscribeStreams":["a"],"streamMaxAgeSeconds":1}`, `{"subscribeStreams":["a"],"streamMaxLength":1}`,
	} {
		fingerprint := string(mustParseRegistration(t, configuration).Fingerprint)
		if other, duplicate := configByFingerprint[fingerprint]; duplicate {
			t.Errorf("%s and %s have the same fingerprint, want different ones", configuration, other)
		}
		configByFingerprint[fingerprint] = configuration
	}
	a := mustParseRegistration(t,
		`{"dependsOn":["a","b"],"subscribeEvents":["a","b"],"pathsStartWithVisibility":{"a":0,"b":1}}`)
	b := mustParseRegistration(t,
		`{"dependsOn":["b","a"],"subscribeEvents":["b","a"],"pathsStartWithVisibility":{"b":1,"a":0}}`)
	if !bytes.Equal(a.Fingerprint, b.Fingerprint) {
		t.Error("list order changed the fingerprint")
	}
}

func TestStreamSubscriptions(t *testing.T) {
	r := mustParseRegistration(t, `{"defaultVisibility":"Private","streamMaxLength":5,"subscribeStreams":[
		{"name":"c","visibility":"Publik"},{"name":"b","visibility":null},{"name":"a","visibility":"Public"},"b"]}`)
	want := []function.StreamSubscription{
		{Name: "a", Visibility: function.Public, MaxAgeSeconds: 604800, MaxLength: 5},
		{Name: "b", Visibility: function.Private, MaxAgeSeconds: 604800, MaxLength: 5},
		{Name: "c", Visibility: function.Private, MaxAgeSeconds: 604800, MaxLength: 5},
	}
	if !slices.Equal(r.Spec.SubscribeStreams, want) {
		t.Errorf("got %+v, want %+v", r.Spec.SubscribeStreams, want)
	}
	// A worker must be able to join those that registered while these were the defaults.
	omitted := mustParseRegistration(t, `{"subscribeStreams":["a"]}`)
	stored := mustParseRegistration(t, `{"subscribeStreams":["a"],"streamMaxAgeSeconds":86400,"streamMaxLength":100000}`)
	if !bytes.Equal(omitted.Fingerprint, stored.Fingerprint) {
		t.Error("the fingerprint of a worker that omits the retention depends on the defaults")
	}
	// Edges of older releases ignore these fields, and must compute the same fingerprint for a worker without streams.
	withoutStreams := mustParseRegistration(t, `{"subscribeStreams":[],"streamMaxAgeSeconds":5,"streamMaxLength":0}`)
	if !bytes.Equal(withoutStreams.Fingerprint, mustParseRegistration(t, `{}`).Fingerprint) {
		t.Error("the retention of no stream changed the fingerprint")
	}
}

func TestInvalidRegistrationIsRefusedWithReason(t *testing.T) {
	for payload, want := range map[string]string{
		``: RefusalNoName, `null`: RefusalNoName, `{"functionName":7}`: RefusalNoName,
		`{"functionName":"a/b"}`: "at most 253 letters",
		`{"functionName":"a","configuration":{"numberParallelRequest":0}}`:   "at least 1",
		`{"functionName":"a","configuration":{"numberParallelRequest":"x"}}`: "cannot be a JSON string",

		`{"functionName":"a","configuration":{"subscribeStreams":[".."]}}`:                                       "1 to 256",
		`{"functionName":"a","configuration":{"subscribeStreams":[{"name":"a","deliveryMode":"BroadcastAll"}]}}`: "broadcasts",
		`{"functionName":"a","configuration":{"subscribeStreams":[{"name":"a","deliveryMode":1}]}}`:              "broadcasts",

		`{"functionName":"a","configuration":{"subscribeStreams":[null]}}`:                            "1 to 256",
		`{"functionName":"a","configuration":{"subscribeStreams":["a"],"streamMaxLength":0}}`:         "at least 1",
		`{"functionName":"a","configuration":{"subscribeStreams":["a"],"streamMaxAgeSeconds":-1}}`:    "at least 1",
		`{"functionName":"a","configuration":{"subscribeStreams":["a",{"name":"a","visibility":1}]}}`: "both",
	} {
		if _, err := ParseRegistration([]byte(payload)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", payload, err, want)
		}
	}
}

// FuzzParseWorkerMessages feeds arbitrary bytes to each parser. Whatever a parser accepts must be valid for
// the function table or for HTTP.
func FuzzParseWorkerMessages(f *testing.F) {
	f.Add([]byte(`{"type":0,"correlationId":"c","payload":{"functionName":"A","configuration":{"configuration":"{}",` +
		`"subscribeEvents":["a",{"name":"b"}],"pathsStartWithVisibility":{"/a":"Private"},"defaultTrust":1}}}`))
	f.Add([]byte(`{"type":0,"payload":{"functionName":"a","configuration":{"subscribeStreams":[{"name":"b"}]}}}`))
	f.Add([]byte(`{"type":3,"payload":{"elementId":"a\"[","statusCode":200}}`))
	f.Add([]byte(`{"statusCode":200,"headers":{"A":["b"],"C":"d"}}`))
	f.Add(Frame{Type: ResponseEnd, ID: "a", Length: 7}.Append(nil))
	f.Fuzz(func(t *testing.T, input []byte) {
		if len(input) >= FrameHeaderSize {
			frame := ParseFrame((*[FrameHeaderSize]byte)(input))
			if reparsed := ParseFrame((*[FrameHeaderSize]byte)(frame.Append(nil))); reparsed != frame {
				t.Errorf("%+v is written as %+v", frame, reparsed)
			}
		}
		if header, err := ParseResponseHeader(input); err == nil && (header.StatusCode < 200 || header.StatusCode > 999) {
			t.Errorf("ParseResponseHeader() accepted status %d, want 200 to 999", header.StatusCode)
		}
		m, err := ParseMessage(input)
		if err != nil {
			return
		}
		if _, status, ok := m.ParseResult(); ok && status < 200 || !json.Valid(m.PongReply()) {
			t.Errorf("status %d, pong %s", status, m.PongReply())
		}
		if r, err := ParseRegistration(m.Payload); err == nil {
			if _, err := function.Decode(function.Encode(r.Spec)); err != nil {
				t.Errorf("decoding the encoded specification of %q: %v", r.Name, err)
			}
			if !function.ValidName(r.Name) {
				t.Errorf("ParseRegistration() accepted the name %q, want only valid names", r.Name)
			}
		}
	})
}

// FuzzEncodeWorkerMessages checks that a message is valid JSON of the predicted size, and that a body of
// MaxBodySize fits.
func FuzzEncodeWorkerMessages(f *testing.F) {
	f.Add("/a<b>?c=\xff", `"}}`, []byte{0, 1, 2, 3})
	f.Fuzz(func(t *testing.T, target, value string, body []byte) {
		r := NewRequest("POST", target)
		r.Headers["A"] = []string{value}
		for _, prefix := range []MessagePrefix{
			r.AsyncPrefix("id", StreamOrigin{}, 3, true), r.AsyncPrefix("id", StreamOrigin{"orders", "a_1"}, 0, false),
			r.EventPrefix("id", "news"),
		} {
			encoded := string(prefix) + base64.StdEncoding.EncodeToString(body) + MessageSuffix
			var m struct{ Payload struct{ Body []byte } }
			if err := json.Unmarshal([]byte(encoded), &m); err != nil {
				t.Errorf("decoding the message %s: %v", encoded, err)
			}
			if !bytes.Equal(m.Payload.Body, body) {
				t.Errorf("body of the message %s = %q, want %q", encoded, m.Payload.Body, body)
			}
			if got := prefix.MessageSize(int64(len(body))); got != int64(len(encoded)) {
				t.Errorf("MessageSize(%d) = %d, want %d, the length of %s", len(body), got, len(encoded), encoded)
			}
			if maxBody := MaxBodySize(DefaultMaxMessageSize, "", target, r.Headers); maxBody > 0 &&
				prefix.MessageSize(maxBody) > DefaultMaxMessageSize {
				t.Errorf("%d bytes do not fit", maxBody)
			}
		}
	})
}
