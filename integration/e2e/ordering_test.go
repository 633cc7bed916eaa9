package e2e

import (
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestOrderingKeysAndRateLimit(t *testing.T) {
	parallelAfterSharedCluster(t)
	records := harness.NewRecords(t)
	configured := func(name, fields string) harness.Function {
		return harness.Function{
			Name: name,
			Annotations: map[string]string{
				"Configuration": `{"DefaultAsync":{` + fields + `}}`, "SubscribeStream": name, "StreamMaxLength": "100000",
			},
		}
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: records.FunctionsYAML(
			configured("shop", `"TimeoutRetries":[600]`), configured("mailer", `"RateLimit":"1/1h"`),
		),
	})
	async := harness.AsyncClient{T: t, Cluster: c, Records: records}
	operator := harness.HostClient{T: t, Cluster: c, Host: "localhost"}
	cli := harness.NewCLI(t, c)
	for _, name := range []string{"shop", "mailer"} {
		harness.StreamClient{T: t, Cluster: c, Stream: name}.WaitForSubscribers(name)
	}

	async.WaitForFinalState(async.Submit("mailer", "first", "", nil), "Succeeded")
	async.Submit("mailer", "second", "", nil)
	operator.Expect(202, "POST /publish-stream/mailer")
	awaitOutput(t, cli, "explain mailer", "1/1h; at this rate, the backlog of 2 will be done in ")

	testBlockedKey(async, operator, cli)
	testOrderingKeyHeaders(t, operator)
	testWorkerGetsOrderingKey(t, operator)
	if n := async.DeliveryCount("mailer", "second"); n != 0 {
		t.Errorf("%d attempts exceed the rate limit", n)
	}
	if os.Getenv("SLIMFAAS_FULL") != "" {
		const publishers = 50
		var wg sync.WaitGroup
		for range publishers {
			wg.Go(func() {
				for range streams.MaxBlockedMessages/publishers + 1 {
					operator.Expect(202, "POST /publish-stream/shop/work?key=hot&first=202", wire.HeaderOrderingKey+": hot")
				}
			})
		}
		wg.Wait()
		operator.Await(200, "GET /?troubles", "key-blocked")
		cli.Run("doctor", 1, `blocked ordering key, "hot"`)
	}
}

func testBlockedKey(async harness.AsyncClient, operator harness.HostClient, cli harness.CLI) {
	t := async.T
	external := harness.HostClient{T: t, Cluster: async.Cluster, Host: "faas.example"}
	holder := async.Submit("shop", "created", "&first=500", map[string]string{wire.HeaderOrderingKey: "order-42"})
	blocked := cli.Run("call shop /work?key=paid --async --ordering-key order-42", 0, "")
	async.WaitForFinalState(external.Expect(202, "POST /async-function/shop", wire.HeaderOrderingKey+": order-42"), "Succeeded")
	async.WaitForFinalState(operator.Expect(202, "POST /async-function/shop", wire.HeaderOrderingKey+": other"), "Succeeded")

	external.Await(200, "GET /async-calls/"+blocked, `"WaitsForOrderingKey":true}`)
	operator.Await(200, "GET /?troubles", "key-blocked")
	operator.Await(200, "GET /explain/shop", "OrderingKeys")
	cli.Run("ls", 0, `shop has a blocked ordering key, "order-42".`)
	cli.Run("doctor", 1, "slimfaas calls "+holder+" --cancel")
	cli.Run("doctor", 1, "slimfaas calls shop --retry")
	cli.Run("doctor", 1, `skips "POST /work" permanently`)
	external.Expect(404, "POST /async-calls/retry?id="+holder)
	awaitOutput(t, cli, "explain shop", `"order-42": 1 blocked by call `+holder)
	cli.Run("calls shop", 0, "waits for its ordering key")
	cli.Run("calls "+blocked, 0, "Call "+holder+" holds")
	cli.Run("calls "+holder+" --cancel", 0, "cancelled")
	async.WaitForFinalState(blocked, "Succeeded")

	for _, key := range []string{"by-id", "by-function"} {
		id := async.Submit("shop", key, "&first=500", nil)
		operator.Await(200, "GET /async-calls?state=Retrying", id)
		target := map[string]string{"by-id": id, "by-function": "shop"}[key]
		cli.Run("calls "+target+" --retry", 0, "due now")
		async.WaitForFinalState(id, "Succeeded")
	}
	cli.Run("calls shop --retry", 0, "no call of shop")
	cli.Run("calls "+holder+" --retry", 1, "")
	cli.Run("calls nobody --retry", 1, "")
	cli.Run("calls shop --retry --cancel", 2, "")
}

func testOrderingKeyHeaders(t *testing.T, operator harness.HostClient) {
	longest := strings.Repeat("é", wire.MaxOrderingKey/2)
	for _, path := range []string{"/async-function/shop/x", "/publish-stream/shop/x"} {
		for _, invalid := range []string{"", longest + "x", "\xff"} {
			operator.Expect(400, "POST "+path, wire.HeaderOrderingKey+": "+invalid)
		}
		for _, size := range []int{1, wire.MaxFrame + 1, 2 << 20} {
			status, header, body, err := operator.Cluster.Send(0, http.MethodPost, path,
				http.Header{wire.HeaderOrderingKey: {longest}, "Origin": {"http://localhost:5173"}}, make([]byte, size))
			harness.Must(t, harness.CheckStatus(status, 202, body, err))
			if header.Get(wire.HeaderOrderingKey) != longest ||
				!strings.Contains(header.Get("Access-Control-Expose-Headers"), wire.HeaderOrderingKey) {
				t.Errorf("%s with %d bytes: %v", path, size, header)
			}
		}
	}
	const call = "POST /async-function/shop/x"
	operator.Expect(202, call, "Idempotency-Key: once", wire.HeaderOrderingKey+": a", "SlimFaas-Delay: 1h")
	operator.Expect(422, call, "Idempotency-Key: once", wire.HeaderOrderingKey+": b")
	for _, size := range []int{wire.MaxFrame + 1, 2 << 20} {
		_, header, _, err := operator.Cluster.Send(0, http.MethodPost, "/async-function/shop/x",
			http.Header{wire.HeaderOrderingKey: {"a"}}, make([]byte, size))
		harness.Must(t, err)
		operator.Await(200, "GET /async-calls/"+header.Get("SlimFaas-Element-Id"), "WaitsForOrderingKey")
	}
	operator.Await(200, "GET /?troubles", `"Blocked":2`)
}

func testWorkerGetsOrderingKey(t *testing.T, operator harness.HostClient) {
	workers := harness.WorkerCluster{T: t, Cluster: operator.Cluster}
	received := make(chan []string, 10)
	workers.StartWorker(dialin.Config{
		URL:  workers.RoundRobinURLs(0),
		Name: "worker",
		Async: func(call dialin.Call) int {
			received <- call.Headers[wire.HeaderOrderingKey]
			return http.StatusOK
		},
	})
	operator.Expect(202, "POST /async-function/worker/x", wire.HeaderOrderingKey+": k")
	if got := harness.Receive(t, received); len(got) != 1 || got[0] != "k" {
		t.Errorf("the worker got the key %q", got)
	}
}
