package history

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Counts holds the async call counters of one function, as exported by one queue node.
//
// Dead counts the calls that failed permanently and became dead letters, and Redriven the dead letters that
// an operator put back in the queue. Queued calls are ready for delivery, whereas Waiting calls wait for a
// delay or a retry backoff to pass.
type Counts struct {
	Accepted, Redriven, Succeeded, Dead, Cancelled, Queued, Running, Waiting float64
}

// IsConserved reports whether all calls are accounted for: every call that was accepted or redriven has
// either finished or is still in the queue.
func (c Counts) IsConserved() bool {
	return c.Accepted+c.Redriven == c.Succeeded+c.Dead+c.Cancelled+c.Queued+c.Running+c.Waiting
}

// Unfinished returns the number of calls that are queued, running or waiting.
func (c Counts) Unfinished() float64 { return c.Queued + c.Running + c.Waiting }

// Counters is a snapshot of a whole queue node, whereas Counts covers one function. It holds the Counts of
// every function, and the Raft index and state hash at which they were read.
type Counters struct {
	Node      string
	Applied   float64 // Raft index at which the snapshot was taken
	Functions map[string]Counts
	// Hash is the hash of the replicated state at the index Applied. It is empty if the node exports none.
	Hash string
}

const (
	appliedIndexMetric = "slimfaas_queue_applied_index"
	stateHashMetric    = "slimfaas_queue_state_hash"
)

// ParseCounters parses the text of a queue node's /metrics.
func ParseCounters(node string, text io.Reader) (Counters, error) {
	c := Counters{Node: node, Functions: map[string]Counts{}}
	hasAppliedIndex := false
	scanner := bufio.NewScanner(text)
	scanner.Buffer(nil, 1<<20)
	for scanner.Scan() {
		series, valueText, ok := strings.Cut(scanner.Text(), " ")
		if !ok || strings.HasPrefix(series, "#") {
			continue
		}
		name, labels, _ := strings.Cut(series, "{")
		switch {
		case name == stateHashMetric:
			c.Hash = labels + " " + valueText
			continue
		case name != appliedIndexMetric && !strings.HasPrefix(name, "slimfaas_async_"):
			continue
		}
		value, err := strconv.ParseFloat(valueText, 64)
		if err != nil {
			return c, fmt.Errorf("reading %q of %s: %w", scanner.Text(), node, err)
		}
		if name == appliedIndexMetric {
			c.Applied = value
			hasAppliedIndex = true
			continue
		}
		_, function, ok := strings.Cut(labels, `function="`)
		if !ok {
			continue
		}
		function, _, _ = strings.Cut(function, `"`)
		counts := c.Functions[function]
		if field := counts.fieldForMetric(name); field != nil {
			*field = value
			c.Functions[function] = counts
		}
	}
	if err := scanner.Err(); err != nil {
		return c, fmt.Errorf("reading the metrics of %s: %w", node, err)
	}
	// Treat a function without calls like one that the node does not know yet.
	maps.DeleteFunc(c.Functions, func(_ string, counts Counts) bool { return counts == Counts{} })
	if !hasAppliedIndex {
		return c, fmt.Errorf("the metrics of %s have no %s", node, appliedIndexMetric)
	}
	return c, nil
}

func (c *Counts) fieldForMetric(metric string) *float64 {
	switch metric {
	case "slimfaas_async_accepted_total":
		return &c.Accepted
	case "slimfaas_async_redriven_total":
		return &c.Redriven
	case "slimfaas_async_succeeded_total":
		return &c.Succeeded
	case "slimfaas_async_dead_total":
		return &c.Dead
	case "slimfaas_async_cancelled_total":
		return &c.Cancelled
	case "slimfaas_async_queued":
		return &c.Queued
	case "slimfaas_async_running":
		return &c.Running
	case "slimfaas_async_waiting":
		return &c.Waiting
	}
	return nil
}

// ErrIndexMismatch means that the nodes have applied different indexes, so their counters cannot be compared
// yet. The caller should read them again.
var ErrIndexMismatch = errors.New("the nodes are at different indexes")

// CheckAgreement checks that all nodes are at the same applied index, that the counters of every function
// balance, and that all nodes report the same counters and state hash.
func CheckAgreement(nodes []Counters) error {
	for _, node := range nodes {
		if node.Applied != nodes[0].Applied {
			return fmt.Errorf("%s at %.0f, %s at %.0f: %w", nodes[0].Node, nodes[0].Applied, node.Node, node.Applied,
				ErrIndexMismatch)
		}
	}
	var errs []error
	for _, node := range nodes {
		for _, function := range slices.Sorted(maps.Keys(node.Functions)) {
			if !node.Functions[function].IsConserved() {
				errs = append(errs,
					fmt.Errorf("conservation of %s does not hold on %s at %.0f: %+v",
						function, node.Node, node.Applied, node.Functions[function]))
			}
		}
		if !maps.Equal(node.Functions, nodes[0].Functions) {
			errs = append(errs, fmt.Errorf("at index %.0f %s reports %+v and %s reports %+v",
				node.Applied, nodes[0].Node, nodes[0].Functions, node.Node, node.Functions))
		}
		if node.Hash != nodes[0].Hash {
			errs = append(errs, fmt.Errorf("at index %.0f the state of %s has hash %s, that of %s %s",
				node.Applied, nodes[0].Node, nodes[0].Hash, node.Node, node.Hash))
		}
	}
	return errors.Join(errs...)
}
