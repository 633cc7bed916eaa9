package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

// Enqueue submits one async call through an edge and returns an entry for a history.Ledger, the list of the calls that
// clients sent and their outcomes. callLabel must be unique. It is sent as the query parameter "key" and identifies the
// call in the function's request log. extraQuery is appended to the URL, so it must start with "&".
func Enqueue(c *cluster.Cluster, edgeIndex int, function, callLabel, extraQuery string) history.Attempt {
	status, header, body, err := c.Send(edgeIndex, http.MethodPost,
		"/async-function/"+function+"/work?key="+callLabel+extraQuery,
		nil, []byte(callLabel))
	return AttemptFromResponse(callLabel, status, header, body, err)
}

// AttemptFromResponse converts the response to an async call into a ledger entry. The entry's outcome is
// history.OK if the call was accepted, history.None if it certainly had no effect, and history.Unknown if it
// may have been accepted.
func AttemptFromResponse(callLabel string, status int, header http.Header, body []byte, err error) history.Attempt {
	attempt := history.Attempt{Key: callLabel}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		attempt.Outcome = history.None // the edge is down, so the call had no effect
	case err != nil:
		attempt.Outcome = history.Unknown // the edge died during the request
	case status == http.StatusAccepted:
		attempt.Outcome, attempt.ID = history.OK, header.Get("SlimFaas-Element-Id")
	default:
		var problem Problem
		if json.Unmarshal(body, &problem) == nil && problem.Outcome != "" {
			attempt.Outcome, attempt.ID = history.Outcome(problem.Outcome), header.Get("SlimFaas-Element-Id")
		} else {
			attempt.Outcome = history.None // rejected, so the call had no effect
		}
	}
	return attempt
}

// RequestKey returns the label of a recorded call: its query parameter "key".
func RequestKey(r Record) string {
	_, query, _ := strings.Cut(r.URI, "?")
	for part := range strings.SplitSeq(query, "&") {
		if k, v, _ := strings.Cut(part, "="); k == "key" {
			return v
		}
	}
	return ""
}

// countDeliveries returns how many times the function received each key.
func countDeliveries(t testing.TB, records Records, function string) map[string]int {
	t.Helper()
	deliveriesByKey := map[string]int{}
	for _, r := range records.Requests(t, function) {
		deliveriesByKey[RequestKey(r)]++
	}
	return deliveriesByKey
}

// WaitForEmptyQueue waits until the function has no unfinished calls and all queue nodes report the same
// counters. It returns the function's counters.
func WaitForEmptyQueue(c *cluster.Cluster, function string, timeout time.Duration) history.Counts {
	var counts history.Counts
	c.Eventually(timeout, "the queue is empty and its counters balance", func() error {
		nodeCounters, err := c.Counters()
		if err != nil {
			return err
		}
		counts = nodeCounters[0].Functions[function]
		if counts.Unfinished() > 0 {
			return fmt.Errorf("%+v", counts)
		}
		return history.CheckAgreement(nodeCounters)
	})
	return counts
}

// CheckLedger waits until the function's queue is empty, and then compares the ledger with the requests that
// the function received.
func CheckLedger(
	t *testing.T, c *cluster.Cluster, records Records, function string, ledger *history.Ledger,
) history.Report {
	t.Helper()
	WaitForEmptyQueue(c, function, 120*time.Second)
	report := history.Check(ledger.Attempts(), countDeliveries(t, records, function))
	if err := report.Err(); err != nil {
		t.Error(err)
	}
	t.Log(report)
	return report
}
