package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestFunctionURL(t *testing.T) {
	t.Parallel()
	const local, remote = "http://127.0.0.1:30031", "http://box:5001"
	for _, c := range []struct{ edgeURL, version, address, want string }{
		{local, "v1", `{"Port":30021,"Host":"f.localhost"}`, "http://f.localhost:30021/"},
		{remote, "v1", `{"Port":30021,"Host":"f.localhost"}`, "http://box:30021/function/f/"},
		{local, "v1", `{"Host":"f.example","TLS":true}`, "https://f.example/"},
		{"http://[::1]:5001", "v1", `{"Port":80}`, "http://[::1]:80/function/f/"},
		{local, "v1", `{}`, "/function/f/"}, // never the internal port
		{"https://faas.example", "", `{}`, "https://faas.example/function/f/"},
	} {
		var f listedFunction
		if err := json.Unmarshal([]byte(`{"Name":"f","Address":`+c.address+`}`), &f); err != nil {
			t.Fatal(err)
		}
		listing := overview{edgeURL: c.edgeURL}
		listing.Version = c.version
		if got := listing.functionURL(&f); got != c.want {
			t.Errorf("functionURL(%s) at edge %s of version %q = %q, want %q", c.address, c.edgeURL, c.version, got, c.want)
		}
	}
}

func TestFormatDurationOmitsZeroUnits(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		53 * time.Second: "53s", 5 * time.Minute: "5m", time.Hour: "1h", 90 * time.Minute: "1h30m",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("formatDuration(%v) = %s, want %s", d, got, want)
		}
	}
}

func TestUnreachableFunctionHasNoURL(t *testing.T) {
	t.Parallel()
	var listing overview
	if err := json.Unmarshal([]byte(`{"Functions":[{"Name":"db","Unreachable":"it is remote"}]}`), &listing); err != nil {
		t.Fatal(err)
	}
	if got := listing.functionURL(&listing.Functions[0]); got != "" {
		t.Errorf("its URL is %s", got)
	}
	var out strings.Builder
	err := (&explanation{Function: "db"}).print(&out, &listing, wire.Suggester{})
	if err != nil || !strings.Contains(out.String(), "none, because it is remote") {
		t.Errorf("explain prints %s, %v", &out, err)
	}
}

func TestStartingWakeGroupMember(t *testing.T) {
	t.Parallel()
	listing := overview{Functions: make([]listedFunction, 1)}
	listing.Functions[0].State = "Starting"
	listing.Functions[0].ReasonCode = function.CodeIdle
	if listing.Functions[0].needsExplanation() {
		t.Error("an ordinary start is listed as a problem")
	}
	var result explanation
	if err := json.Unmarshal([]byte(`{"Facts":{"WakeGroup":"preview","WakeSchedule":"08:00"}}`), &result); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := result.print(&out, &listing, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "Wake group: preview Wakes at: 08:00") {
		t.Errorf("the wake rules are missing from:\n%s", &out)
	}
}

func TestMergedIssueIsNotRepeatedForEachFunction(t *testing.T) {
	t.Parallel()
	listing := overview{Functions: make([]listedFunction, 3)}
	listing.Issues = []function.Issue{{Kind: crashingIssueKind, Text: "2 functions are crashing."}}
	for i, name := range []string{"api", "web"} {
		f := &listing.Functions[i]
		f.Name = name
		f.State = "Crashing"
		f.ReasonCode = function.CodeIdle
		f.IssueKind = crashingIssueKind
		f.IssueText = name + " is crashing."
	}
	listing.Functions[2].Name = "db"
	listing.Functions[2].State = "Starting"
	listing.Functions[2].Reason = "a replica cannot be scheduled"
	var out strings.Builder
	if err := listing.print(&out, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(out.String(), "2 functions are crashing")
	if strings.Contains(text, "is crashing") || !strings.Contains(text, "db is not ready") {
		t.Errorf("want the crashes once, and a hint for db:\n%s", &out)
	}
}

func TestIssueIsPrintedOnceBelowTheTable(t *testing.T) {
	t.Parallel()
	const text = "mailer has an issue."
	for _, issue := range []function.Issue{{Kind: deadLettersIssueKind}, {Kind: crashingIssueKind}} {
		issue.Function, issue.Text = "mailer", text
		listing := overview{Functions: make([]listedFunction, 1)}
		listing.Issues = []function.Issue{issue}
		f := &listing.Functions[0]
		f.Name, f.State, f.Reason, f.Warning = "mailer", "Crashing", "exit status 1", "unknown annotation"
		f.IssueKind, f.IssueText = issue.Kind, text
		var out strings.Builder
		if err := listing.print(&out, wire.Suggester{}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(out.String(), "\n"+text); got != 1 {
			t.Errorf("the issue is printed %d times, want once:\n%s", got, &out)
		}
	}
}
