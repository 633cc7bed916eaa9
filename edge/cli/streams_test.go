package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// startStreamsEdge starts a fake edge with two pages of streams. The integration tests run the commands against a
// real one.
func startStreamsEdge(t *testing.T) string {
	t.Helper()
	const orders = `{"Name":"orders","Visibility":"Public","RetainedMessageCount":12,"Functions":[
		{"Function":"billing","Lag":3,"FailedCount":1,"RunnableCount":2},
		{"Function":"mail","Lag":12,"RetentionGapCount":40,"ExpiredByLengthCount":30}],
		"Refused":[{"Function":"audit","Reason":"the stream is public"}]}`
	responses := map[string]string{
		"GET /data/streams?details=true&limit=500": `{"Items":[{"Name":"logs","Visibility":"Private"}],"NextCursor":"a+b"}`,
		"GET /data/streams?limit=1":                `{}`,

		"GET /data/streams?after=a%2Bb&details=true&limit=500": `{"Items":[` + orders + `]}`,
		"GET /data/streams/orders/metadata?details=true":       orders,
		"DELETE /data/streams/orders":                          ``,

		"POST /data/streams/orders/functions/billing/replay?from=2026-12-24T18%3A00%3A00%2B01%3A00": `{"Lag":12}`,

		"GET /data/streams/orders/functions/billing/replay?from=2026-12-24T18%3A00%3A00%2B01%3A00": `{"Lag":12}`,

		"GET /data/streams/orders/functions/billing/replay?from=1s":  `{"DroppedCount":2}`,
		"POST /data/streams/orders/functions/billing/replay?from=1s": `{"DroppedCount":2}`,

		"GET /dead-letters/billing?limit=100": `[{"Id":"a","Function":"billing","State":"Dead","Tries":1,"MaxTries":1,
			"LastStatus":400,"Method":"POST","Path":"/new","Stream":"orders"}]`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := responses[r.Method+" "+r.RequestURI]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestStreamsListsEachSubscriber(t *testing.T) {
	t.Parallel()
	url := startStreamsEdge(t)
	const wantTable = `STREAM  VISIBILITY  MESSAGES  SUBSCRIBER  LAG  FAILED  EXPIRED
logs    Private     0         (none)
orders  Public      12        billing     3    1       0
orders  Public      12        mail        12   0       40
`
	for _, line := range []string{"streams", "streams ls", "get streams"} {
		status, out, notes := runCommand(t, url, strings.Fields(line)...)
		if status != 0 {
			t.Errorf("exit code of %s = %d, want 0; stderr:\n%s", line, status, notes)
		}
		if out != wantTable {
			t.Errorf("output of %s:\n%s\nwant:\n%s", line, out, wantTable)
		}
		for _, want := range []string{"audit is not subscribed to orders: the stream is public", "dead-letters", "MaxAge"} {
			if !strings.Contains(notes, want) {
				t.Errorf("%s: the notes lack %q:\n%s", line, want, notes)
			}
		}
	}
	var list []streams.Stream
	_, out, _ := runCommand(t, url, "streams", "orders", "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		t.Fatalf("decoding the output of streams orders -o json: %v\n%s", err, out)
	}
	if len(list) != 1 {
		t.Fatalf("streams orders -o json lists %d streams, want 1:\n%s", len(list), out)
	}
	if got := list[0].Functions[1].Lag; got != 12 {
		t.Errorf("lag of the second subscriber = %d, want 12", got)
	}
}

func TestStreamCommands(t *testing.T) {
	t.Parallel()
	url := startStreamsEdge(t)
	for _, c := range []struct {
		line       string
		wantStatus int
		want       string
	}{
		{"streams replay orders billing --from 2026-12-24T18:00:00+01:00", 0, "replaying 12 messages of orders to billing"},
		{"streams replay orders billing --from 1s", 1, "billing would lose 2 unprocessed messages"},
		{"streams replay orders billing --from 1s --force", 0, "dropped 2 unprocessed messages for billing"},
		{"streams replay orders billing", 2, "--from 24h"},
		{"streams replay orders --from 1h", 2, "one of its subscribers"},
		{"streams replay order billing --from 1h", 1, `stream "order" not found`},
		{"streams replay orders audit --from 1h", 1, `"audit" is not subscribed to orders`},
		{"streams replay orders mail --from 1h", 1, "operators only"},
		{"streams rm orders", 0, "stream orders deleted"},
		{"streams rm orders", 0, "dropped 2 unprocessed messages for billing"},
		{"streams rm orders --dry-run", 0, "would be deleted\nwould drop 2 unprocessed messages for billing"},
		{"streams replay orders billing --from 1s --dry-run", 0, "would drop 2 unprocessed messages for billing"},
		{"streams replay orders mail --from 1s --dry-run", 1, "operators only"},
		{"streams", 0, "mail lost 30 messages of orders. To keep more, raise SlimFaas/StreamMaxLength.\n"},
		{"streams rm order", 1, `stream "order" not found`},
		{"streams rm ..", 2, "invalid stream name"},
		{"streams rm orders/functions/billing", 2, "invalid stream name"},
		{"streams order", 1, `stream "order" not found`},
		{"dead-letters ls billing", 0, "PATH  STREAM\n"},
		{"dead-letters ls billing", 0, "/new  orders\n"},
		{"__complete streams replay orders m", 0, "billing\nmail\n:4"},
		{"__complete streams replay o", 0, "logs\norders\n:4"},
	} {
		status, out, errOut := runCommand(t, url, strings.Fields(c.line)...)
		if status != c.wantStatus || !strings.Contains(out+errOut, c.want) {
			t.Errorf("%s: status %d, want %d and %q:\n%s%s", c.line, status, c.wantStatus, c.want, out, errOut)
		}
	}
}
