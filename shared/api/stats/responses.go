package stats

import (
	"fmt"
	"math"
	"strconv"
)

// Period is the time span that a response covers. Times are Unix milliseconds.
type Period struct {
	Range string `json:"Range"` // the requested span: "hour" or "week"
	Now   int64  `json:"Now"`   // the end of the period: when the response was created
	Since int64  `json:"Since"` // there is no data before this time
}

// History is the response of GET /history. Each slice has one value per time step; the last step is still in
// progress.
type History struct {
	Period
	// From is the start of the first step, and Step is the length of each, in milliseconds.
	From  int64    `json:"From"`
	Step  int64    `json:"Step"`
	Calls []uint64 `json:"Calls"`
	// Errors counts the calls that failed, and Wakes counts the cold starts.
	Errors   []uint64  `json:"Errors"`
	Wakes    []uint64  `json:"Wakes"`
	CallMs   []float64 `json:"CallMs"`   // mean duration of a call
	Replicas []float64 `json:"Replicas"` // mean number of replicas
	WakeMs   []float64 `json:"WakeMs"`   // mean duration of a cold start
	// CallP50Ms and CallP95Ms are percentiles of the duration of a call, and WakeP50Ms and WakeP95Ms of a cold
	// start (see Totals). A step without samples has 0. They are absent if no step has samples. Percentiles
	// cannot be averaged: to get those of longer steps, use the query parameter step.
	CallP50Ms []float64 `json:"CallP50Ms,omitempty"`
	CallP95Ms []float64 `json:"CallP95Ms,omitempty"`
	WakeP50Ms []float64 `json:"WakeP50Ms,omitempty"`
	WakeP95Ms []float64 `json:"WakeP95Ms,omitempty"`
	Total     Totals    `json:"Total"`
	// Backlog is the highest number of async calls and stream messages that waited for an attempt. Each queue
	// node keeps it in memory, so it is unknown before BacklogSince.
	Backlog      []uint64 `json:"Backlog,omitempty"`
	BacklogSince int64    `json:"BacklogSince,omitempty"`
}

// Totals summarizes a time span: the number of calls, failed calls (Errors) and cold starts (Wakes), the mean
// durations of a call and of a cold start in milliseconds, and the mean number of replicas. A mean without
// samples is 0.
type Totals struct {
	Calls    uint64  `json:"Calls"`
	Errors   uint64  `json:"Errors"`
	Wakes    uint64  `json:"Wakes"`
	CallMs   float64 `json:"CallMs"`
	Replicas float64 `json:"Replicas"`
	WakeMs   float64 `json:"WakeMs"`
	// CallP50Ms and CallP95Ms are the 50th and 95th percentile of the duration of a call, and WakeP50Ms and
	// WakeP95Ms of a cold start. They are estimated from histograms, with an error of less than 12% or 0.016 ms,
	// up to 70 minutes. They are absent if there are no samples.
	CallP50Ms float64 `json:"CallP50Ms,omitempty"`
	CallP95Ms float64 `json:"CallP95Ms,omitempty"`
	WakeP50Ms float64 `json:"WakeP50Ms,omitempty"`
	WakeP95Ms float64 `json:"WakeP95Ms,omitempty"`
	// CallSamples and WakeSamples are the numbers of calls and cold starts that the percentiles cover. They are
	// less than Calls and Wakes if an older release recorded some of those, or if the oldest histograms were
	// dropped to stay within QUEUE_STATS_BYTES.
	CallSamples uint64 `json:"CallSamples,omitempty"`
	WakeSamples uint64 `json:"WakeSamples,omitempty"`
}

// Savings is the response of GET /savings.
type Savings struct {
	Period
	// Text summarizes Total in a sentence for users, and Basis is a paragraph that tells them how the numbers
	// were obtained.
	Text       string    `json:"Text"`
	Basis      string    `json:"Basis"`
	Total      Saving    `json:"Total"`
	Own        Resources `json:"Own"` // the resources that SlimFaas itself uses
	Namespaces []Saving  `json:"Namespaces"`
	Functions  []Saving  `json:"Functions"`
}

// Saving describes what scaling to zero has saved for one function or a group of functions. Savings lists
// many of them.
type Saving struct {
	Name      string  `json:"Name"`
	Namespace string  `json:"Namespace"`
	Seconds   float64 `json:"Seconds"`  // how long the function existed while SlimFaas was running
	Asleep    float64 `json:"Asleep"`   // the fraction of that time spent asleep, from 0 to 1
	Replicas  float64 `json:"Replicas"` // the mean number of replicas over that time
	// ReplicasAtStart is the baseline: the number of replicas assumed to run all the time without SlimFaas.
	ReplicasAtStart int64 `json:"ReplicasAtStart"`
	// ReplicaMemory (in bytes) and ReplicaCores are the resources of one replica. They are 0 for a group of
	// functions.
	ReplicaMemory int64   `json:"ReplicaMemory"`
	ReplicaCores  float64 `json:"ReplicaCores"`
	// Resources is the average amount saved. It is negative if more than ReplicasAtStart replicas ran on
	// average.
	Resources
}

// Resources is an amount of memory in bytes and of CPU in cores.
type Resources struct {
	Memory int64   `json:"Memory"`
	Cores  float64 `json:"Cores"`
	Source string  `json:"Source"` // SourceMeasured, SourceRequests or SourceMixed; empty if unknown
}

// Values of Resources.Source. SourceRequests means the containers' declared resource requests.
const (
	SourceMeasured = "measured"
	SourceRequests = "requests"
	SourceMixed    = "mixed"
)

// FormatBytes formats a size in decimal units, such as "3.1 GB".
func FormatBytes(n int64) string {
	value, units := float64(n)/1e6, []string{"MB", "GB", "TB"}
	for math.Abs(value) >= 999.5 && len(units) > 1 {
		value = value / 1000
		units = units[1:]
	}
	return FormatNumber(value) + " " + units[0]
}

// FormatNumber formats n with fewer decimals the larger it is: "0.02", "2.4", "240".
func FormatNumber(n float64) string {
	scale := 1.0
	switch magnitude := math.Abs(n); {
	case magnitude < 0.005:
		return "0"
	case magnitude < 1:
		scale = 100
	case magnitude < 10:
		scale = 10
	}
	return strconv.FormatFloat(math.Round(n*scale)/scale, 'f', -1, 64)
}

// FormatPercent formats a fraction as a percentage. A value below 1 is never rounded up to "100 %".
func FormatPercent(fraction float64) string {
	if fraction < 1 {
		fraction = min(fraction, 0.99)
	}
	return fmt.Sprintf("%.0f %%", fraction*100)
}

// Describe returns the period in words, such as "the last week", or "the last 5 minutes" if there is no older
// data.
func (p Period) Describe() string {
	seconds := float64(p.Now-p.Since) / 1000
	switch {
	case seconds >= 6.5*86400:
		return "the last week"
	case seconds >= 2*86400:
		return fmt.Sprintf("the last %.0f days", seconds/86400)
	case seconds >= 2*3600:
		return fmt.Sprintf("the last %.0f hours", seconds/3600)
	case math.Round(seconds/60) == 60:
		return "the last hour"
	case seconds >= 120:
		return fmt.Sprintf("the last %.0f minutes", seconds/60)
	case seconds >= 2:
		return fmt.Sprintf("the last %.0f seconds", seconds)
	}
	return "the last second"
}
