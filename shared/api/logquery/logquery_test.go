package logquery_test

import (
	"net/url"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

func TestOptionsAreParsedAndSurviveEveryHop(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 5)
	for text, want := range map[string]logquery.Options{
		"":                         {TailLines: 100},
		"follow&timestamps&tail=0": {Follow: true, Timestamps: true},
		"since=10m&follow=false":   {TailLines: 10_000, Since: time.Unix(400, 5)},
		"tail=3&since=1970-01-01T01:01:00.5%2B01:00": {TailLines: 3, Since: time.Unix(60, 5e8)},
		"since=0001-01-01T00:00:00Z":                 {TailLines: 10_000, Since: time.Unix(1, 0)},
		"since=9999-01-01T00:00:00Z":                 {TailLines: 10_000, Since: time.Unix(9e9, 0)},
	} {
		query, _ := url.ParseQuery(text)
		parsed, err := logquery.Parse(query, now)
		if err != nil || parsed != want {
			t.Errorf("%s: got %+v, %v; want %+v", text, parsed, err, want)
		}
		forwarded, err := logquery.Parse(logquery.FromRequest(parsed.NewRequest()).Query(), now.Add(time.Hour))
		if err != nil || forwarded != want {
			t.Errorf("%s: the agent gets %+v, %v; want %+v", text, forwarded, err, want)
		}
	}
	for _, text := range []string{"tail=-1", "tail=10001", "follow=x", "timestamps=x", "since=-5m", "since=5"} {
		query, _ := url.ParseQuery(text)
		if _, err := logquery.Parse(query, now); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
