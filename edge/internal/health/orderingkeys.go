package health

import (
	"fmt"
	"strconv"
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
			Kind:     KeyBlocked,
			Severity: Warning,
			Text:     fmt.Sprintf("%s has a blocked ordering key, %q.", f.Name, holder.GetOrderingKey()),
			Reason:   formatDetail("Later calls with this key wait for ", DescribeKeyHolder(holder)),
			Remedy: fmt.Sprintf("Find the cause with %s. After fixing it, retry the waiting calls with %s. "+
				"%s also frees the key, but it skips %s permanently, and the later calls run without it.",
				f.suggest.Command("calls", idOf(holder)), f.command("calls", "--retry"),
				f.suggest.Command("calls", idOf(holder), "--cancel"), describeRequest(key)),
		}
		if !key.GetStuck() { // the holder may change all the time
			issue.Reason = "The messages of one key are delivered one at a time."
			issue.Remedy = fmt.Sprintf("Run %s to see which call holds the key. If the calls succeed, "+
				"spread the messages over more keys.", f.command("explain"))
		}
		if key.GetFillsWindow() {
			issue.Reason += fmt.Sprintf(" Its subscription to %s has reached the limit of blocked messages, so "+
				"messages with other keys wait too.", holder.GetStream())
		}
		issue.Reason += describeOtherStuckKeys(f.BlockedKeys, key)
		return issue, true
	}
	return Issue{}, false
}

func describeOtherStuckKeys(keys []*wire.BlockedKey, named *wire.BlockedKey) string {
	var names []string
	for _, key := range keys {
		if key != named && key.GetStuck() {
			names = append(names, strconv.Quote(key.GetHolder().GetOrderingKey()))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " Other blocked keys include " + joinNames(names) + "."
}

// describeRequest returns the method and path of a key's holder. The queue may be unable to read them.
func describeRequest(key *wire.BlockedKey) string {
	if request := key.HolderRequest(); request != "" {
		return fmt.Sprintf("%.100q", request)
	}
	return "that call"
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
