package health

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// checkBlockedKey detects an ordering key whose oldest call keeps failing, or that holds up a whole subscription.
func checkBlockedKey(f *Function, _ time.Time) (Issue, bool) {
	for _, key := range f.BlockedKeys {
		if !key.GetStuck() && !key.GetFillsWindow() {
			continue
		}
		holder := key.GetHolder()
		issue := Issue{
			Kind: KeyBlocked, Severity: Warning,
			Text:   fmt.Sprintf("%s has a blocked ordering key, %q.", f.Name, holder.GetOrderingKey()),
			Reason: formatDetail("Later calls with this key wait for ", DescribeKeyHolder(holder)),
			Remedy: fmt.Sprintf("Find the cause with `slimfaas logs %s`. To give up the call and free the key, run "+
				"`slimfaas calls %s --cancel` between two attempts.", f.Name, idOf(holder)),
		}
		if !key.GetStuck() { // the holder may change all the time
			issue.Reason = "The messages of one key are delivered one at a time."
			issue.Remedy = fmt.Sprintf("Run `slimfaas explain %s` to see which call holds the key. If the calls succeed, "+
				"spread the messages over more keys.", f.Name)
		}
		if key.GetFillsWindow() {
			issue.Reason += fmt.Sprintf(" Its subscription to %s has reached the limit of blocked messages, so "+
				"messages with other keys wait too.", holder.GetStream())
		}
		return issue, true
	}
	return Issue{}, false
}

// DescribeKeyHolder names the call that holds an ordering key, and says why it has not finished.
func DescribeKeyHolder(holder *wire.Call) string {
	text := "call " + idOf(holder)
	if holder.GetStream() != "" {
		text += " of stream " + holder.GetStream()
	}
	switch state := holder.GetState(); {
	case state == wire.CallState_CALL_STATE_AWAITING:
		return text + ", which waits for its callback"
	case state == wire.CallState_CALL_STATE_QUEUED:
		return text + ", which is queued"
	case holder.GetLastError() != "":
		return text + ", which is being retried (" + holder.GetLastError() + ")"
	case state == wire.CallState_CALL_STATE_WAITING:
		return text + ", which has a SlimFaas-Delay"
	}
	return text + ", which is running"
}

// idOf formats the ID like package callid, which is not pure.
func idOf(call *wire.Call) string {
	var id [16]byte
	copy(id[:], call.GetId())
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}
