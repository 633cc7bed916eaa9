package protocol

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func register(t *testing.T, configuration string) *Registration {
	t.Helper()
	r, err := ReadRegistration([]byte(`{"functionName":"My-Job","configuration":` + configuration + `}`))
	if err != nil {
		t.Fatalf("%s: %v", configuration, err)
	}
	return r
}

func TestWhatCannotBeReadCloses(t *testing.T) {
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
		if got := register(t, configuration).Spec.PathVisibility("/admin/a"); got != want {
			t.Errorf("%s: %v, want %v", configuration, got, want)
		}
	}
	spec := register(t, `{"defaultVisibility":"Private","defaultTrust":"trustd",
		"subscribeEvents":["a",{"name":"b","visibility":"Public"},{"name":"c","visibility":null}]}`).Spec
	want := []function.Subscription{
		{Name: "a", Visibility: function.Private}, {Name: "b"}, {Name: "c", Visibility: function.Private},
	}
	if !reflect.DeepEqual(spec.SubscribeEvents, want) || spec.DefaultTrust != function.Untrusted {
		t.Errorf("events %v, trust %v", spec.SubscribeEvents, spec.DefaultTrust)
	}
}

func TestTheInnerConfigurationCounts(t *testing.T) {
	r := register(t, `{"configuration":
		"{\"DefaultAsync\":{\"HttpTimeout\":7,\"WaitForCallback\":false,\"HttpStatusSuccess\":[202,404]}}"}`)
	async := r.Spec.Configuration.DefaultAsync
	if r.Name != "my-job" || async.HttpTimeout != 7 || async.NoCallback ||
		!reflect.DeepEqual(async.HttpStatusSuccess, []int{404}) {
		t.Errorf("%s has %+v", r.Name, async)
	}
	if free := register(t, `{"configuration":"version 2"}`); len(free.Warnings) > 0 {
		t.Errorf("free text: %q", free.Warnings)
	}
	if broken := register(t, `{"configuration":"{oops"}`); len(broken.Warnings) == 0 {
		t.Error("broken JSON gets no warning")
	}
}

func TestEachDifferenceButOrderChangesTheFingerprint(t *testing.T) {
	seen := map[string]string{}
	for _, configuration := range []string{
		`{}`, `{"dependsOn":["a"]}`, `{"subscribeEvents":["a"]}`, `{"subscribeEvents":[{"name":"a","visibility":1}]}`,
		`{"defaultVisibility":1}`, `{"defaultTrust":1}`, `{"pathsStartWithVisibility":{"a":0}}`,
		`{"configuration":"a"}`,
		`{"numberParallelRequest":1}`, `{"numberParallelRequestPerPod":1}`,
		`{"replicasStartAsSoonAsOneFunctionRetrieveARequest":true}`,
	} {
		sum := string(register(t, configuration).Fingerprint)
		if other, taken := seen[sum]; taken {
			t.Errorf("%s equals %s", configuration, other)
		}
		seen[sum] = configuration
	}
	a := register(t, `{"dependsOn":["a","b"],"subscribeEvents":["a","b"],"pathsStartWithVisibility":{"a":0,"b":1}}`)
	b := register(t, `{"dependsOn":["b","a"],"subscribeEvents":["b","a"],"pathsStartWithVisibility":{"b":1,"a":0}}`)
	if !bytes.Equal(a.Fingerprint, b.Fingerprint) {
		t.Error("the order of lists counts")
	}
}

func TestRefusalsSayWhatIsWrong(t *testing.T) {
	for payload, want := range map[string]string{
		``: NoName, `null`: NoName, `{"functionName":7}`: NoName, `{"functionName":"a/b"}`: "may have letters",
		`{"functionName":"a","configuration":{"numberParallelRequest":0}}`:   "at least 1",
		`{"functionName":"a","configuration":{"numberParallelRequest":"x"}}`: "cannot be a JSON string",
	} {
		if _, err := ReadRegistration([]byte(payload)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", payload, err, want)
		}
	}
}

// FuzzWhatAWorkerSends gives any bytes to each reader. What a reader accepts is fit for the table, or for HTTP.
func FuzzWhatAWorkerSends(f *testing.F) {
	f.Add([]byte(`{"type":0,"correlationId":"c","payload":{"functionName":"A","configuration":{"configuration":"{}",` +
		`"subscribeEvents":["a",{"name":"b"}],"pathsStartWithVisibility":{"/a":"Private"},"defaultTrust":1}}}`))
	f.Add([]byte(`{"type":3,"payload":{"elementId":"a\"[","statusCode":200}}`))
	f.Add([]byte(`{"statusCode":200,"headers":{"A":["b"],"C":"d"}}`))
	f.Add(Frame{Type: AnswerEnd, ID: "a", Length: 7}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= FrameHead {
			frame := ReadFrame((*[FrameHead]byte)(b))
			if again := ReadFrame((*[FrameHead]byte)(frame.Append(nil))); again != frame {
				t.Errorf("%+v is written as %+v", frame, again)
			}
		}
		if a, err := ReadAnswer(b); err == nil && (a.StatusCode < 200 || a.StatusCode > 999) {
			t.Errorf("status %d", a.StatusCode)
		}
		m, err := ReadMessage(b)
		if err != nil {
			return
		}
		if _, status, ok := m.Result(); ok && status < 200 || !json.Valid(m.Pong()) {
			t.Errorf("status %d, pong %s", status, m.Pong())
		}
		if r, err := ReadRegistration(m.Payload); err == nil {
			if _, err := function.Decode(function.Encode(r.Spec)); err != nil || !function.ValidName(r.Name) {
				t.Errorf("%q: %v", r.Name, err)
			}
		}
	})
}

// FuzzWhatAWorkerGets: a message is JSON of the announced size, and a body that has Room fits.
func FuzzWhatAWorkerGets(f *testing.F) {
	f.Add("/a<b>?c=\xff", `"}}`, []byte{0, 1, 2, 3})
	f.Fuzz(func(t *testing.T, target, value string, body []byte) {
		r := RequestOf("POST", target)
		r.Headers["A"] = []string{value}
		for _, opening := range []Opening{r.Async("id", 3, true), r.Event("id", "news")} {
			whole := string(opening) + base64.StdEncoding.EncodeToString(body) + Closing
			var m struct{ Payload struct{ Body []byte } }
			err := json.Unmarshal([]byte(whole), &m)
			if err != nil || !bytes.Equal(m.Payload.Body, body) || opening.Size(int64(len(body))) != int64(len(whole)) {
				t.Errorf("%s: %v", whole, err)
			}
			if room := Room(LeastMessage, "", target, r.Headers); room > 0 && opening.Size(room) > LeastMessage {
				t.Errorf("%d bytes do not fit", room)
			}
		}
	})
}
