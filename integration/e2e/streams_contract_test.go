package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/streams"
)

// expectFields checks that a JSON object has the fields in a list that is separated by blanks.
func (s streamClient) expectFields(path, fields string) {
	s.t.Helper()
	object := getStreamJSON[map[string]json.RawMessage](s, path)
	for field := range strings.FieldsSeq(fields) {
		if object[field] == nil {
			s.t.Errorf("%s has no field %s", path, field)
		}
	}
}

// testPublishAndRead starts with the check with which SlimFaas for .NET tests a server.
func testPublishAndRead(s streamClient) {
	s.expect(200, "GET /data/streams/orders/metadata", `"EarliestMessageId":null`, `"OldestAppendedAt":null`)
	if page := getStreamJSON[streams.Page[streams.Subscription]](s, "/orders/functions"); len(page.Items) != 2 ||
		!page.Items[0].Active || !page.Items[1].Active || page.NextCursor != nil {
		s.t.Fatalf("subscriptions of orders = %+v, want two active ones and no next cursor", page)
	}
	id := s.on(operatorEdge, "Content-Type: application/json", "X-Order: 42", "SlimFaas-Stream-Name: forged").
		publish(`/publish-stream/orders/compute/a%2Fb?x=1 {"id":42}`)
	if !regexp.MustCompile(`^[0-9a-f]+_0{19}1$`).MatchString(id) {
		s.t.Errorf("the first message has the ID %s", id)
	}
	for _, function := range []string{"billing", "shipping"} {
		s.awaitAcknowledged("orders", function, id)
		got := s.awaitAttempts(function, id, 1)[0]
		if got.request != "POST /compute/a%2Fb?x=1" || got.body != `{"id":42}` || got.header.Get("X-Order") != "42" ||
			!slices.Equal(got.header.Values("SlimFaas-Stream-Name"), []string{"orders"}) ||
			!regexp.MustCompile(`^stream_[0-9a-f]{32}$`).MatchString(got.header.Get("SlimFaas-Element-Id")) {
			s.t.Errorf("%s received %+v", function, got)
		}
	}
	message := "/data/streams/orders/messages/" + id
	s.expect(200, "GET "+message, `"ContentType":"application/json"`, `"PayloadSize":9`)
	body := s.expect(200, "GET "+message+"/body", `{"id":42}`)
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff",
		"Content-Security-Policy": "sandbox; default-src 'none'",
		"Content-Disposition":     `attachment; filename="` + id + `.bin"`,
	} {
		if body.Header.Get(name) != want {
			s.t.Errorf("%s of the body is %q, want %q", name, body.Header.Get(name), want)
		}
	}
	if got := s.on(operatorEdge, "Range: bytes=6-7").expect(206, "GET "+message+"/body"); got.Body != "42" {
		s.t.Errorf("the range is %q", got.Body)
	}
	s.on(operatorEdge, "Range: bytes=9-").expect(416, "GET "+message+"/body")

	for _, target := range []string{"/publish-stream/orders", "/data/streams/orders"} {
		empty := s.publish(target)
		if got := s.awaitAttempts("billing", empty, 1)[0]; got.request != "POST /" {
			s.t.Errorf("%s arrives as %s", target, got.request)
		}
		s.expect(200, "GET /data/streams/orders/messages/"+empty, `"ContentType":null`, `"PayloadSize":0`)
		s.expect(200, "GET /data/streams/orders/messages/"+empty+"/body")
	}
	s.expect(200, "GET /data/streams/orders", id)
	s.expect(200, "GET /data/streams/orders/metadata", `"Visibility":"Public"`, `"RetainedMessageCount":3`,
		`"VisibleFunctionCount":2`, `"EarliestMessageId":"`+id, `"Availability":"Available"`)
	s.expectFields("", "Items NextCursor CapturedAt Revision")
	s.expectFields("/orders/metadata", `Name Visibility RetainedMessageCount VisibleFunctionCount OldestAppendedAt
		NewestAppendedAt MaxAgeSeconds MaxLength EarliestMessageId LatestMessageId Generation CapturedAt Revision`)
	s.expectFields("/orders/messages/"+id, "Id AppendedAt ContentType PayloadSize CapturedAt Revision")
	s.expectFields("/orders/functions/billing", `Stream Function Active Generation StartSequence AcknowledgedThrough
		LastAcknowledged RetentionGapCount Lag PendingCount WaitingForCallbackCount RetryScheduledCount FailedCount
		RunnableCount LastStatus CapturedAt Revision`)
	s.expect(501, "POST /data/streams/orders/functions/billing/read", "not implemented")
	s.expect(501, "POST /data/streams/orders/functions/billing/ack/"+id, "not implemented")
	s.expect(501, "GET "+message+"/deliveries", "stores nothing for each replica")

	s.publish("/publish-stream/unnamed x")
	s.await(200, "GET /data/streams/unnamed/metadata", `"Visibility":"Private"`, `"MaxAgeSeconds":604800`,
		`"MaxLength":2147483647`)
}

func testStreamDelivery(s streamClient) {
	id := s.publish("/publish-stream/delivery/new?flaky=500,500,200 x")
	s.awaitAcknowledged("delivery", "sleeper", id)
	if !slices.ContainsFunc(s.records.Requests(s.t, "sleeper"), func(r harness.Record) bool {
		return r.Header.Get("SlimFaas-Stream-Message-Id") == id
	}) {
		s.t.Error("the sleeping function did not receive the message")
	}
	s.awaitAcknowledged("delivery", "flaky", id)
	attempts := s.awaitAttempts("flaky", id, 3)
	for i, attempt := range attempts {
		if h := attempt.header; h.Get("SlimFaas-Element-Id") != attempts[0].header.Get("SlimFaas-Element-Id") ||
			h.Get("SlimFaas-Try-Number") != fmt.Sprint(i) || h.Get("Slimfaas-Last-Try") != fmt.Sprint(i == 2) {
			s.t.Errorf("attempt %d has the headers %v", i, h)
		}
	}
}

func testStreamCallbacks(s streamClient) {
	external := s.on(plainEdge, asExternal)
	for _, stream := range []string{"callbacks", "private-callbacks"} {
		id := s.publish("/publish-stream/" + stream + "?patient=202")
		elementID := s.awaitAttempts("patient", id, 1)[0].header.Get("SlimFaas-Element-Id")
		s.awaitSubscription(stream, "patient", func(sub streams.Subscription) bool {
			return sub.WaitingForCallbackCount == 1 && sub.PendingCount == 1 && sub.Lag == 1 && sub.AcknowledgedThrough == 0
		})
		s.expect(409, "DELETE /data/streams/"+stream)
		external.expect(404, "GET /async-calls/"+elementID)
		external.expect(404, "DELETE /async-calls/"+elementID)
		external.expect(200, "POST /async-function-callback/patient/"+elementID+"/success")
		s.awaitAcknowledged(stream, "patient", id)
	}
}

func testStreamFailures(s streamClient) {
	failed := s.publish("/publish-stream/failures?flaky=400,200")
	next := s.publish("/publish-stream/failures")
	s.awaitSubscription("failures", "flaky", func(sub streams.Subscription) bool {
		return sub.FailedCount == 1 && sub.Lag == 1 && sub.RunnableCount == 0 && sub.LastAcknowledged == 2 &&
			sub.AcknowledgedThrough == 0
	})
	s.expect(200, "POST /dead-letters/flaky/redrive")
	s.awaitAttempts("flaky", failed, 2)
	s.awaitAcknowledged("failures", "flaky", next)
}

func testStreamPagesAndRetention(s streamClient) {
	var ids []string
	for range 5 {
		ids = append(ids, s.publish("/publish-stream/short x"))
		s.awaitAcknowledged("short", "short", ids[len(ids)-1])
	}
	const messages = "/data/streams/short/messages"
	earliest := `"EarliestMessageId":"` + ids[2] + `"`
	s.await(410, "GET "+messages+"/"+ids[1], earliest)
	s.expect(410, "GET "+messages+"/"+ids[1]+"/body", earliest)
	s.expect(410, "GET "+messages+"?after="+ids[0], earliest)
	s.expect(410, "POST /data/streams/short/functions/short/replay?from="+ids[0], earliest)
	s.expect(200, "GET "+messages+"?limit=2&after="+ids[1], ids[2], `"NextCursor":"`+ids[3])
	s.expect(200, "GET "+messages+"?after="+ids[3], ids[4], `"NextCursor":null`)
	s.expect(200, "GET "+messages+"?after="+ids[4], `"Items":[]`)
	s.expect(400, "GET "+messages+"?after="+strings.TrimSuffix(ids[4], "5")+"6", `"Error":"Invalid pagination."`)

	var names []string
	for query := "?limit=2"; query != ""; {
		page := getStreamJSON[streams.Page[streams.Stream]](s, query)
		for _, stream := range page.Items {
			names = append(names, stream.Name)
		}
		query = ""
		if page.NextCursor != nil {
			query = "?limit=2&after=" + *page.NextCursor
			s.expect(400, "GET /data/streams/orders/functions"+query, `"Error":"Invalid pagination."`)
		}
	}
	if all := getStreamJSON[streams.Page[streams.Stream]](s, ""); len(names) != len(all.Items) || !slices.IsSorted(names) {
		s.t.Errorf("the pages have %v, but there are %d streams", names, len(all.Items))
	}
	if page := getStreamJSON[streams.Page[streams.Stream]](s, "?prefix=sho"); len(page.Items) != 1 {
		s.t.Errorf("streams with a prefix: %+v", page.Items)
	}
	first := getStreamJSON[streams.Page[streams.Subscription]](s, "/orders/functions?limit=1")
	s.expect(200, "GET /data/streams/orders/functions?limit=1&after="+*first.NextCursor, "shipping", `"NextCursor":null`)

	s.expect(204, "DELETE /data/streams/short")
	s.await(410, "GET "+messages+"/"+ids[4], `"EarliestMessageId":null`) // the annotation has created it again
}

func testLargeMessages(s streamClient) {
	content := harness.RandomBody{Key: "message", Size: streams.MaxBodyBytes, Seed: 1}.Text()
	for _, size := range []int{1 << 20, 1<<20 + 1, streams.MaxBodyBytes} {
		id := s.publish("/publish-stream/large " + content[:size])
		if got := s.awaitAttempts("billing", id, 1)[0]; got.body != content[:size] {
			s.t.Errorf("%d bytes arrive as %d other bytes", size, len(got.body))
		}
		message := "/data/streams/large/messages/" + id
		s.expect(200, "GET "+message, fmt.Sprintf(`"PayloadSize":%d`, size))
		if got := s.expect(200, "GET "+message+"/body"); got.Body != content[:size] {
			s.t.Errorf("%d bytes are read as %d other bytes", size, len(got.Body))
		}
		from, to := size/3, size-7
		got := s.on(operatorEdge, fmt.Sprintf("Range: bytes=%d-%d", from, to)).expect(206, "GET "+message+"/body")
		if got.Body != content[from:to+1] {
			s.t.Errorf("a range of %d bytes is wrong", size)
		}
	}
	s.expectBeforeBody(413, "/publish-stream/large", len(content)+1, "/data/files")
	s.expectBeforeBody(404, "/publish-stream/audit", len(content), "does not exist")
	s.on(operatorEdge, "Transfer-Encoding: chunked").expect(413, "POST /publish-stream/large "+content+"x", "/data/files")
	s.expect(200, "GET /data/streams/large/metadata", `"RetainedMessageCount":3`)
}

func testSubscribeAndReplay(s streamClient) {
	const subscription = "/data/streams/history/functions/late"
	var ids []string
	for range 10 {
		ids = append(ids, s.publish("/publish-stream/history x"))
	}
	s.expect(404, "GET "+subscription)
	s.expect(404, "POST "+subscription+"/replay?from=1h")
	s.expect(404, "POST /data/streams/history/functions/nobody")
	s.expect(404, "POST /data/streams/nothing/functions/late")
	s.expect(204, "POST "+subscription)
	s.expect(204, "POST "+subscription)
	ids = append(ids, s.publish("/publish-stream/history x"))
	expectAttempts := func(want ...int) {
		s.t.Helper()
		s.awaitAcknowledged("history", "late", ids[10])
		var got []int
		for _, id := range ids[7:] {
			got = append(got, len(s.subscribers["late"].attemptsOf(id)))
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("the last messages were received %v times, want %v", got, want)
		}
	}
	expectAttempts(0, 0, 0, 1)
	s.expect(200, "POST "+subscription+"/replay?from="+ids[8])
	expectAttempts(0, 1, 1, 2)
	s.expect(200, "POST "+subscription+"/replay?from=24h")
	expectAttempts(1, 2, 2, 3)
	s.expect(200, "POST "+subscription+"/replay?from="+time.Now().Add(time.Hour).Format(time.RFC3339), `"Lag":0`)
	s.expect(200, "POST "+subscription+"/replay?from=earliest")
	expectAttempts(2, 3, 3, 4)
	s.expect(204, "DELETE "+subscription)
	s.expect(404, "DELETE "+subscription)
	s.expect(204, "DELETE /data/streams/history")
	s.expect(404, "DELETE /data/streams/history")

	s.expect(204, "DELETE /data/streams/orders/functions/shipping")
	s.awaitSubscription("orders", "shipping", func(sub streams.Subscription) bool { return sub.Active && sub.Lag == 0 })
}

func testInvalidStreamInput(s streamClient) {
	for _, name := range []string{"..", "%2E", "a%20b", "a%2Fb", "%FF", strings.Repeat("a", 257)} {
		for _, request := range []string{"POST /publish-stream/%s", "POST /data/streams/%s", "GET /data/streams/%s/metadata"} {
			s.expect(400, fmt.Sprintf(request, name), `"Error":"Invalid Stream name."`, `"EarliestMessageId":null`)
		}
	}
	s.publish("/publish-stream/" + strings.Repeat("a", 256))
	for _, list := range []string{"GET /data/streams", "GET /data/streams/orders", "GET /data/streams/orders/functions"} {
		for _, limit := range []string{"0", "501", "-1", "many", ""} {
			s.expect(400, list+"?limit="+limit, `"Error":"Invalid limit; use 1 to 500."`)
		}
		s.expect(200, list+"?limit=500")
		s.expect(400, list+"?after=nonsense", `"Error":"Invalid pagination."`)
	}
	s.expect(400, "GET /data/streams/orders/messages/nonsense")
	s.expect(400, "POST /data/streams/orders/functions/billing/replay", "from")
	s.expect(400, "POST /data/streams/orders/functions/billing/replay?from=tomorrow", "24h")
	s.expect(404, "GET /data/streams/orders/nonsense")
	s.expect(405, "GET /publish-stream/orders")

	// An invalid stream annotation starts no subscription, but the function is served.
	s.await(200, "GET /explain/typo", "SlimFaas/StreamMaxAge=", "expected a duration")
	s.await(200, "GET /function/typo/")
	s.expect(404, "GET /data/streams/mistyped/functions/typo")
}

func testStreamExplanations(s streamClient) {
	s.await(200, "GET /explain/billing", "disagree about SlimFaas/StreamMaxAge", "200000 instead of 100000")
	status, body, err := doWhenAvailable(s.cluster, s.edge, http.MethodGet, "/explain/shipping", nil)
	harness.Must(s.t, harness.CheckStatus(status, http.StatusOK, body, err))
	if strings.Contains(string(body), "disagree") {
		s.t.Errorf("the function whose retention applies has a warning: %s", body)
	}
	s.await(200, "GET /data/streams/disputed/metadata?details=true", `"Refused":[{`)
	refusal := getStreamJSON[streams.Stream](s, "/disputed/metadata?details=true").Refused[0]
	s.await(200, "GET /explain/"+refusal.Function, "not subscribed to stream disputed: ")
}

// testStreamFlood publishes without a pause through an edge with a small budget, beside async calls.
func testStreamFlood(s streamClient) {
	flooder := s.on(plainEdge)
	var publishers sync.WaitGroup
	var stop atomic.Bool
	var refusal atomic.Pointer[harness.DataResponse]
	defer publishers.Wait()
	defer stop.Store(true)
	for range 16 {
		publishers.Go(func() {
			for !stop.Load() && s.t.Context().Err() == nil {
				if got := flooder.send("POST /publish-stream/flood x"); got.Status == http.StatusTooManyRequests {
					refusal.Store(&got)
				}
			}
		})
	}
	s.cluster.Eventually(time.Minute, "the publisher gets 429", func() error {
		if got := refusal.Load(); got == nil || got.Header.Get("Retry-After") == "" || !strings.Contains(got.Body, `"Error"`) {
			return fmt.Errorf("the last refusal is %v", got)
		}
		return nil
	})
	for range 10 {
		flooder.expect(202, "POST /async-function/late/x")
	}
}
