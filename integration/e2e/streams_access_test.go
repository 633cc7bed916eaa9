package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const withKey = "SlimFaas-Api-Key: " + ciAPIKey

// expectBeforeBody checks that an external POST with a body of the given size is refused before the body is sent.
func (s streamClient) expectBeforeBody(status int, target string, size int, text string) {
	s.t.Helper()
	conn := harness.DialRaw(s.t, strings.TrimPrefix(s.cluster.URL(s.edge), "http://"),
		fmt.Sprintf("POST %s HTTP/1.1\r\n%s\r\nContent-Length: %d\r\n\r\n", target, asExternal, size))
	defer conn.Close()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	harness.Must(s.t, err)
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode != status || !strings.Contains(string(body), text) {
		s.t.Errorf("%d bytes to %s: %d %s, want %d with %q", size, target, response.StatusCode, body, status, text)
	}
}

// streamRequests returns a request for each route of a stream that has a message and the subscriber billing.
func streamRequests(stream, messageID string) (publish, read, change []string) {
	path := "/data/streams/" + stream
	message, subscription := path+"/messages/"+messageID, path+"/functions/billing"
	publish = []string{"POST /publish-stream/" + stream, "POST /publish-stream/" + stream + "/x", "POST " + path}
	for _, target := range []string{
		path, path + "/metadata", path + "/messages", message, message + "/body", path + "/functions", subscription,
	} {
		read = append(read, "GET "+target)
	}
	return publish, read, []string{
		"POST " + subscription, "POST " + subscription + "/replay?from=1h", "DELETE " + subscription, "DELETE " + path,
	}
}

func testStreamAccess(s streamClient) {
	notFound := s.on(plainEdge, asExternal).expect(404, "POST /publish-stream/nothing").Body
	notFoundOnLoopback := s.on(operatorEdge, "Sec-Fetch-Site: cross-site").expect(404, "POST /publish-stream/nothing").Body
	s.expect(404, "GET /data/streams/nothing/metadata") // an external caller creates no private stream
	messages := map[string]string{"orders": s.publish("/data/streams/orders"), "audit": s.publish("/data/streams/audit")}
	for _, c := range []struct {
		caller                streamClient
		stream                string
		publish, read, change int // 0 is not tried
	}{
		{s.on(operatorEdge, asExternal), "orders", 202, 404, 404},
		{s.on(operatorEdge, asExternal), "audit", 404, 404, 404},
		{s.on(operatorEdge, "Sec-Fetch-Site: cross-site"), "audit", 404, 404, 404},
		{s.on(plainEdge), "orders", 202, 200, 404},
		{s.on(plainEdge), "audit", 202, 200, 404},
		{s.on(openEdge, asExternal), "orders", 401, 401, 401},
		{s.on(openEdge, asExternal), "audit", 401, 401, 401},
		{s.on(openEdge, asExternal, withKey), "orders", 202, 200, 0},
		{s.on(openEdge, asExternal, withKey), "audit", 404, 404, 404},
		{s.on(openEdge, asExternal, withKey, "Origin: https://other.example"), "orders", 202, 403, 403},
		{s.on(openEdge), "audit", 202, 200, 0},
	} {
		publish, read, change := streamRequests(c.stream, messages[c.stream])
		if c.read != http.StatusOK {
			read = append(read, "POST /data/streams/"+c.stream+"/functions/billing/read")
		}
		for i, status := range []int{c.publish, c.read, c.change} {
			for _, request := range [][]string{publish, read, change}[i] {
				if status == 0 {
					continue
				}
				got := c.caller.expect(status, request)
				if status == http.StatusNotFound && got.Body != notFound && got.Body != notFoundOnLoopback {
					s.t.Errorf("%s reveals that the stream exists: %s", request, got.Body)
				}
			}
		}
	}
	s.on(plainEdge, asExternal).expect(404, "GET /data/streams")
	open := s.on(openEdge, asExternal, withKey)
	if got := open.expect(200, "GET /data/streams?details=true", "orders"); strings.Contains(got.Body, "audit") {
		s.t.Errorf("an external caller sees a private stream: %s", got.Body)
	}

	open.publish("/publish-stream/open")
	s.expect(200, "GET /data/streams/open/metadata", `"Visibility":"Public"`)
	for _, function := range []string{"hidden", "guarded"} {
		s.expect(409, "POST /data/streams/open/functions/"+function, "private paths")
	}
	open.expect(404, "POST /data/streams/open/functions/hidden")
	open.expect(204, "POST /data/streams/open/functions/late")
	open.expect(200, "POST /data/streams/open/functions/late/replay?from=earliest")
	s.awaitAcknowledged("open", "late", open.publish("/publish-stream/open"))
	open.expect(204, "DELETE /data/streams/open/functions/late")
	open.expect(204, "DELETE /data/streams/open")
}

// testStreamNamespaces talks to the queue as an edge does for a function in another namespace, which a local
// installation does not have.
func testStreamNamespaces(s streamClient) {
	queue := s.cluster.Client(queueclient.Options{})
	teamA := &wire.StreamCaller{InNamespace: true, Namespace: "team-a", Trusted: true, PublicAdministration: true}
	teamB := &wire.StreamCaller{InNamespace: true, Namespace: "team-b", Trusted: true, PublicAdministration: true}
	publish := func(caller *wire.StreamCaller, stream string, wantRefusal uint32) string {
		s.t.Helper()
		id := callid.New()
		payload, err := proto.Marshal(&wire.StoredRequest{Method: http.MethodPost, Path: "/"})
		harness.Must(s.t, err)
		result, err := queue.Publish(s.t.Context(),
			&wire.PublishMessage{Id: id[:], Stream: stream, Payload: payload, Caller: caller})
		if err != nil || result.GetData().GetAnswer().GetStatus() != wantRefusal {
			s.t.Fatalf("%v publishes to %s: %v, %v", caller, stream, result, err)
		}
		return string(result.GetId())
	}
	ask := func(caller *wire.StreamCaller, operation wire.StreamOperation, stream, item string) *wire.AskResponse {
		s.t.Helper()
		response, err := queue.ForwardStreamRequest(s.t.Context(),
			&wire.StreamRequest{Operation: operation, Caller: caller, Stream: stream, Item: []byte(item)})
		harness.Must(s.t, err)
		return response.GetAnswer()
	}

	private := publish(teamA, "team-a-private", 0)
	publish(teamB, "team-a-private", 404)
	publish(teamA, "audit", 404)
	s.expect(200, "GET /data/streams/team-a-private/metadata", `"Namespace":"team-a"`)
	s.expect(409, "POST /data/streams/team-a-private/functions/late", "another namespace")
	for number := range wire.StreamOperation_name {
		operation := wire.StreamOperation(number)
		got := ask(teamB, operation, "team-a-private", private)
		if operation > wire.StreamOperation_STREAM_OPERATION_LIST && got.GetStatus() != http.StatusNotFound ||
			strings.Contains(string(got.GetBody()), "team-a") {
			s.t.Errorf("%v from another namespace: %v", operation, got)
		}
	}

	// What a function publishes to a public stream stays in its namespace, also in a replay.
	confined, last := publish(teamA, "orders", 0), s.publish("/publish-stream/orders")
	s.awaitAcknowledged("orders", "billing", last)
	s.expect(200, "POST /data/streams/orders/functions/billing/replay?from="+confined)
	s.awaitAttempts("billing", last, 2)
	s.awaitAcknowledged("orders", "billing", last)
	if got := s.subscribers["billing"].attemptsOf(confined); len(got) > 0 {
		s.t.Errorf("a function received a message of another namespace: %v", got)
	}
	for caller, isVisible := range map[*wire.StreamCaller]bool{teamA: true, teamB: false} {
		body := ask(caller, wire.StreamOperation_STREAM_OPERATION_READ_BODY, "orders", confined)
		list := ask(caller, wire.StreamOperation_STREAM_OPERATION_LIST_MESSAGES, "orders", "")
		if (body.GetStatus() == http.StatusOK) != isVisible ||
			strings.Contains(string(list.GetBody()), confined) != isVisible {
			s.t.Errorf("%v reads a message of team-a: %v, %v", caller, body, list)
		}
	}
	if got := ask(teamB, wire.StreamOperation_STREAM_OPERATION_UNSUBSCRIBE, "orders", "billing"); got.GetStatus() != 404 {
		s.t.Errorf("a function ends a subscription of another namespace: %v", got)
	}
}

func testStreamCredentials(s streamClient) {
	id := s.on(openEdge, asExternal, withKey, "Authorization: Basic secret", "Cookie: session=secret").
		publish("/publish-stream/credentials x")
	got := s.awaitAttempts("billing", id, 1)[0].header
	if got.Get("Authorization") != "Basic secret" || got.Get("Cookie") != "session=secret" ||
		strings.Contains(fmt.Sprint(got), ciAPIKey) {
		s.t.Errorf("the only namespace must get the credentials, but not the API key: %v", got)
	}
	id = s.on(openEdge, asExternal, "Authorization: Bearer "+ciAPIKey).publish("/data/streams/credentials x")
	if got := s.awaitAttempts("billing", id, 1)[0].header; got.Get("Authorization") != "" {
		s.t.Errorf("the function received the API key: %v", got)
	}
}
