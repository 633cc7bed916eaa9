// Package history checks, after a fault-injection test, that the system kept its guarantees.
//
// It offers three checks. A Ledger lists the requests that clients sent and the outcome that each client was
// given; Check compares it with what was actually delivered. Recorder and Values record concurrent operations
// and check that they are linearizable. CheckAgreement compares the counters of the queue nodes.
//
// All records are kept in the memory of the test process, so they survive when the test kills the processes
// under test.
package history

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Outcome is the result of a request as reported to its client.
type Outcome string

// The possible outcomes, named after the "outcome" field of error responses, where "none" means "had no
// effect". Check treats any other value, including the zero value, as an error and lists it in Report.Untrue.
const (
	OK      Outcome = "ok"      // accepted: the request must be delivered
	None    Outcome = "none"    // rejected: the request must not be delivered
	Unknown Outcome = "unknown" // the request may or may not be delivered
)

// Attempt is one entry of a Ledger: a request that a client tried to submit, and the outcome that the client
// was given. Key is a unique label, chosen by the test, by which deliveries are matched to the request.
type Attempt struct {
	Key     string
	ID      string // SlimFaas-Element-Id of the response, if any; used in error messages
	Outcome Outcome
}

// Ledger is an append-only list of attempts, safe for concurrent use. The zero value is empty.
type Ledger struct {
	mu       sync.Mutex
	attempts []Attempt // guarded by mu
}

// Add appends an attempt whose outcome is known.
func (l *Ledger) Add(attempt Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attempts = append(l.attempts, attempt)
}

// Attempts returns a copy of the attempts added so far.
func (l *Ledger) Attempts() []Attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.attempts)
}

// Report is the result of comparing a ledger with the observed deliveries.
type Report struct {
	// OK, None and Unknown count the attempts that were accepted, were rejected, and had an unknown outcome.
	OK, None, Unknown int
	// UnknownSeen counts the attempts with an unknown outcome that were delivered.
	UnknownSeen int
	// Again counts repeated deliveries, that is, all but the first delivery of each key.
	Again int

	Lost       []string // accepted but never delivered
	Untrue     []string // keys that were delivered although the client was told of a rejection
	Unexpected []string // delivered but never requested
}

// Check compares attempts with the number of times that each key was delivered. Repeated deliveries are
// counted but are not errors, because the acceptable number depends on which processes the test killed.
func Check(attempts []Attempt, deliveriesByKey map[string]int) Report {
	var report Report
	requested := make(map[string]bool, len(attempts))
	for _, attempt := range attempts {
		requested[attempt.Key] = true
		deliveryCount := deliveriesByKey[attempt.Key]
		switch attempt.Outcome {
		case OK:
			report.OK++
			if deliveryCount == 0 {
				report.Lost = append(report.Lost, attempt.Key+" (id "+attempt.ID+")")
			}
		case None:
			report.None++
			if deliveryCount > 0 {
				report.Untrue = append(report.Untrue, attempt.Key)
			}
		case Unknown:
			report.Unknown++
			if deliveryCount > 0 {
				report.UnknownSeen++
			}
		default:
			report.Untrue = append(report.Untrue, fmt.Sprintf("%s (outcome %q)", attempt.Key, attempt.Outcome))
		}
	}
	for key, deliveryCount := range deliveriesByKey {
		if !requested[key] {
			report.Unexpected = append(report.Unexpected, key)
		}
		report.Again += max(0, deliveryCount-1)
	}
	slices.Sort(report.Unexpected)
	return report
}

// Err returns an error if Lost, Untrue or Unexpected has any entry.
func (r Report) Err() error {
	if len(r.Lost)+len(r.Untrue)+len(r.Unexpected) == 0 {
		return nil
	}
	return fmt.Errorf("%s: lost %s; rejected but delivered %s; never requested %s",
		r, abbreviate(r.Lost), abbreviate(r.Untrue), abbreviate(r.Unexpected))
}

// String returns a one-line summary.
func (r Report) String() string {
	return fmt.Sprintf(
		"ledger: %d ok, %d refused, %d unknown (%d of them done); lost %d, untrue %d, unexpected %d, again %d",
		r.OK, r.None, r.Unknown, r.UnknownSeen, len(r.Lost), len(r.Untrue), len(r.Unexpected), r.Again)
}

// abbreviate formats the first few items of a list, so that an error about thousands of keys stays readable.
func abbreviate(list []string) string {
	const maxShown = 5
	if len(list) <= maxShown {
		return "[" + strings.Join(list, " ") + "]"
	}
	return fmt.Sprintf("[%s … %d more]", strings.Join(list[:maxShown], " "), len(list)-maxShown)
}
