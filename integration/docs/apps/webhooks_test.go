package apps

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"
)

// signWebhookScript is a script that prints the Stripe and Standard Webhooks signature headers for the body and
// Unix time in its arguments.
const signWebhookScript = `
const [body, time] = process.argv.slice(1), timestamp = Number(time)
console.log(JSON.stringify({
  'Stripe-Signature': require('stripe').webhooks.generateTestHeaderString({payload: body, secret: 'whsec_example', timestamp}),
  'Webhook-Id': 'msg_1', 'Webhook-Timestamp': time,
  'Webhook-Signature': new (require('standardwebhooks').Webhook)('whsec_ZXhhbXBsZQ==').sign('msg_1', new Date(timestamp * 1000), body),
}))`

// TestLateWebhooksVerify checks that a webhook still verifies when the queue delivers it late. To simulate an
// outage, its signature is just under the five-minute limit when accepted and over it when delivered.
func TestLateWebhooksVerify(t *testing.T) {
	requirePrograms(t, "npm")
	dir := copyExample(t, "webhooks")
	runCommand(t, dir, "npm", "install", "--no-audit", "--no-fund")
	app := startExample(t, dir, map[string]int{"webhooks": 60})
	const body = `{"type":"café.paid"}`
	calls := []struct {
		name, body, delay string
		signatureAge      time.Duration
		status            int
	}{
		{"delivered late", body, "15s", 290 * time.Second, http.StatusNoContent},
		{"accepted late", body, "0s", 310 * time.Second, http.StatusBadRequest},
		{"changed body", `{"type":"other"}`, "0s", 0, http.StatusBadRequest},
	}
	wantStatusByID, labelByID := map[string]int{}, map[string]string{}
	for _, c := range calls {
		signedAt := time.Now().Add(-c.signatureAge)
		var signatureHeaders map[string]string
		if err := json.Unmarshal(
			[]byte(runCommand(t, dir, "node", "-e", signWebhookScript, body, strconv.FormatInt(signedAt.Unix(), 10))),
			&signatureHeaders); err != nil {
			t.Fatal(err)
		}
		// the edge must ignore this forged Accepted-At
		header := http.Header{
			"Slimfaas-Delay": {c.delay}, "Slimfaas-Accepted-At": {strconv.FormatInt(signedAt.UnixMilli(), 10)},
		}
		for name, value := range signatureHeaders {
			header.Set(name, value)
		}
		for _, path := range []string{"/stripe", "/standard"} {
			status, respHeader, _, err := app.Send(0, http.MethodPost, "/async-function/webhooks"+path, header, []byte(c.body))
			if err != nil || status != http.StatusAccepted {
				t.Fatalf("webhook %s, %s: status = %d, %v, want 202", path, c.name, status, err)
			}
			id := respHeader.Get("SlimFaas-Element-Id")
			wantStatusByID[id] = c.status
			labelByID[id] = path + ", " + c.name
		}
	}
	for id, status := range wantStatusByID {
		var call struct{ LastStatus int }
		app.Eventually(time.Minute, labelByID[id]+" is delivered", func() error {
			_, text, err := app.Get(0, "/async-calls/"+id)
			if err != nil {
				return err
			}
			if err := json.Unmarshal(text, &call); err != nil || call.LastStatus == 0 {
				return fmt.Errorf("the call is %s", text)
			}
			return nil
		})
		if call.LastStatus != status {
			t.Errorf("%s: status %d, want %d", labelByID[id], call.LastStatus, status)
		}
	}
}
