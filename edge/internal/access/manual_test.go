package access_test

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// manualRows are the rows of the manual's table, each with a request that stands for it.
var manualRows = []struct{ title, request string }{
	{"Read the functions' status", "GET /status-functions"},
	{"Call a public function or path", "GET /function/api/x"},
	{"Call a function that has its own address at `/function/NAME/`", "GET /function/shop/x"},
	{"Call a function with `SlimFaas/RequireKey`", "GET /function/keyed/x"},
	{"Call a private function or path", "GET /function/vault/x"},
	{"Read the status of a private async call, or cancel it", "DELETE /async-calls/" + callID("vault/x")},
	{"Wake a function", "POST /wake-function/vault"},
	{"Publish a public event or stream message", "POST /publish-event/shop/x"},
	{"Publish a private one, or reach a private path with one", "POST /publish-event/shop/admin"},
	{"Start a public job", "POST /job/report"},
	{"Start a private job", "POST /job/private"},
	{"List, read and cancel a private job's runs", "GET /job/private"},
	{"Use the [data store](../guides/data.md)", "GET /data/sets/a"},
	{"Read [streams](../guides/streams.md#make-a-stream-private)", "GET /data/streams/public"},
	{"Change streams", "DELETE /data/streams/public"},
	{"Connect as a [worker](../guides/workers.md)", "GET /ws"},
	{"Scale, restart, pause, explain, read logs, list calls and manage dead letters", "GET /explain/shop"},
}

func TestManualShowsThePolicy(t *testing.T) {
	t.Parallel()
	const page = "../../../docs/concepts/access-control.md"
	const marker = "<!-- This table is generated from the access policy by edge/internal/access/manual_test.go. -->\n\n"
	withoutKeys := startEdge(t, "")
	withKeys := startEdge(t, "keys")
	var table strings.Builder
	table.WriteString("| Action | External caller | Internal caller | Operator |\n|---|---|---|---|\n")
	for _, r := range manualRows {
		table.WriteString("| " + r.title + " |")
		for _, host := range []byte{externalHost, replicaHost, operatorHost} {
			cell := "No"
			switch {
			case withKeys.permits(host, r.request):
				cell = "Yes"
			case withoutKeys.permits(host, r.request):
				cell = "Yes¹"
			case withKeys.permits(host, r.request, "SlimFaas-Api-Key: "+callerKey):
				cell = "With a key"
			}
			table.WriteString(" " + cell + " |")
		}
		table.WriteString("\n")
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), marker)
	_, after, _ := strings.Cut(rest, "\n\n")
	testkit.CompareOutput(t, page, before+marker+table.String()+"\n"+after)
}

// permits reports whether a request to the internal port succeeds.
func (e *edge) permits(host byte, request string, headers ...string) bool {
	method, target, _ := strings.Cut(request, " ")
	sent := newRequest(method, target, slices.Concat(webSocket, headers))
	status, _ := e.send(entrance{kind: "internal"}, caller{host: host}, sent)
	return status < http.StatusMultipleChoices
}
