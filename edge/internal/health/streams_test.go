package health

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestStreamIssues(t *testing.T) {
	issues := Find(Input{StreamProblems: []StreamProblem{
		{Stream: "orders", Function: "mail", Limit: "SlimFaas/StreamMaxLength"},
		{Stream: "orders", Function: "billing", SinceLastExpiry: 59 * time.Minute},
		{Stream: "refunds", Function: "billing", SinceLastExpiry: time.Second},
		{Stream: "orders", Function: "recovered", SinceLastExpiry: time.Hour},
		{Stream: "orders", Function: "audit", Refusal: "the stream is public"},
		{Stream: "orders", Function: "export", Refusal: "the stream is public"},
	}}, time.Now())
	check := func(issues []Issue, want ...string) {
		t.Helper()
		var got []string
		for _, issue := range issues {
			got = append(got, issue.Text)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check(issues, "audit is not subscribed to the stream orders.", "export is not subscribed to the stream orders.",
		"billing missed messages of the streams orders and refunds.", "mail missed messages of the stream orders.")
	if remedy := issues[3].Remedy; !strings.HasSuffix(remedy, "raise SlimFaas/StreamMaxLength.") {
		t.Errorf("the remedy does not name the limit: %s", remedy)
	}
	check(Summarize(issues), "Stream subscriptions of 2 functions were refused.", "2 functions missed stream messages.")
}
