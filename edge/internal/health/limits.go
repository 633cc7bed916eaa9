package health

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// KeysFilling is the kind of note about idempotency keys that are running out.
const KeysFilling Kind = "keys-filling"

// findReachedLimits reports the limits of the queue that have recently refused requests, with one issue per function.
func findReachedLimits(limits []*wire.LimitReport, suggest wire.Suggester) (issues []Issue) {
	indexOf := map[string]int{}
	for _, l := range limits {
		if !l.GetHasRefused() {
			continue
		}
		i, ok := indexOf[l.GetFunction()]
		if !ok {
			i = len(issues)
			indexOf[l.GetFunction()] = i
			issues = append(issues, Issue{
				Kind:     QueueFull,
				Severity: Warning,
				Function: l.GetFunction(),
				Text:     fmt.Sprintf("%s get 429, because %s is reached.", describeRefused(l), describeLimit(l)),
				Reason:   describeLargestUser(l) + "The problem ends a minute after the last refusal.",
			})
		} else {
			issues[i].Text += fmt.Sprintf(" So is %s.", describeLimit(l))
		}
		if remedy := limitRemedy(l, suggest); !strings.Contains(issues[i].Remedy, remedy) {
			issues[i].Remedy = strings.TrimSpace(issues[i].Remedy + " " + remedy)
		}
	}
	return issues
}

// DescribeScarceKeys returns a note for each limit whose idempotency keys are running out.
func DescribeScarceKeys(limits []*wire.LimitReport) (notes []Issue) {
	for _, l := range limits {
		if l.GetHasRefused() || l.GetAllowed() == 0 {
			continue
		}
		percent := min(100, l.GetUsed()*100/l.GetAllowed())
		notes = append(notes, Issue{
			Kind:     KeysFilling,
			Severity: Note,
			Function: l.GetFunction(),
			Text:     fmt.Sprintf("%d%% of %s is used.", percent, describeLimit(l)),
			Reason:   describeLargestUser(l) + "At the limit, requests with a new key get 429.",
			Remedy:   keysRemedy(l),
		})
	}
	return notes
}

func describeRefused(l *wire.LimitReport) string {
	if l.GetLimit() == wire.QueueLimit_QUEUE_LIMIT_DATA_KEYS {
		return "Writes to /data"
	}
	return "Async calls"
}

// describeLimit returns a phrase such as "the quota of 500 idempotency keys for shop".
func describeLimit(l *wire.LimitReport) string {
	amount := fmt.Sprint(l.GetAllowed())
	switch l.GetLimit() {
	case wire.QueueLimit_QUEUE_LIMIT_CALLS:
		amount += " unfinished calls"
	case wire.QueueLimit_QUEUE_LIMIT_BYTES:
		amount += " bytes"
	case wire.QueueLimit_QUEUE_LIMIT_KEYS:
		amount += " idempotency keys"
	case wire.QueueLimit_QUEUE_LIMIT_DATA_KEYS:
		amount += " idempotency keys for /data"
	case wire.QueueLimit_QUEUE_LIMIT_UPLOADS:
		amount += " bytes of unfinished uploads"
	}
	switch l.GetQuota() {
	case wire.Reason_REASON_FUNCTION:
		return fmt.Sprintf("the quota of %s for %s", amount, l.GetFunction())
	case wire.Reason_REASON_OUTSIDE:
		return fmt.Sprintf("the quota of %s for external callers without an API key", amount)
	}
	return "the queue's limit of " + amount
}

// describeLargestUser returns a sentence and a space for a limit that functions share, and otherwise "".
func describeLargestUser(l *wire.LimitReport) string {
	if l.GetQuota() == wire.Reason_REASON_FUNCTION || l.GetFunction() == "" {
		return ""
	}
	return fmt.Sprintf("Of all functions, %s uses the most. ", l.GetFunction())
}

// limitRemedy does not mention QUEUE_SHARE_PERCENT, because raising it lets one function fill the queue for all.
func limitRemedy(l *wire.LimitReport, suggest wire.Suggester) string {
	name := l.GetFunction()
	remedy := "See the backlog with " + suggest.Command("calls", name) + "."
	if name != "" {
		remedy += fmt.Sprintf(" Resume or fix the function, give it more replicas, or discard its waiting calls with %s.",
			suggest.Command("calls", name, "--cancel"))
	}
	switch l.GetLimit() {
	case wire.QueueLimit_QUEUE_LIMIT_CALLS:
		return remedy + " If the backlog is intended, raise QUEUE_MAX_UNFINISHED and the memory of the queue nodes."
	case wire.QueueLimit_QUEUE_LIMIT_BYTES:
		return remedy + fmt.Sprintf(" Stored results and dead letters (%s) count too. If all of them are needed, or "+
			"one call is that large, add disk space.", suggest.Command("dead-letters ls", name))
	case wire.QueueLimit_QUEUE_LIMIT_UPLOADS: // they are no calls yet, so there is no backlog to show
		return "Send fewer large bodies at once, or raise QUEUE_MAX_UPLOAD_BYTES if the queue's disks have the space."
	}
	return keysRemedy(l)
}

func keysRemedy(l *wire.LimitReport) string {
	retention := "24 hours"
	if l.GetLimit() == wire.QueueLimit_QUEUE_LIMIT_DATA_KEYS {
		retention = "10 minutes"
	}
	return "Raise QUEUE_MAX_IDEMPOTENCY_KEYS and the memory of the queue nodes, or send Idempotency-Key only " +
		"with requests that must not be repeated. Each key is kept for " + retention + "."
}
