package health

import (
	"slices"
	"testing"
	"time"
)

func TestStreamIssues(t *testing.T) {
	issues := Find(Input{StreamProblems: []StreamProblem{
		{Stream: "orders", Function: "mail"},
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
	check(Summarize(issues), "Stream subscriptions of 2 functions were refused.", "2 functions missed stream messages.")
}
