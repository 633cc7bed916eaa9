package stats

import (
	"fmt"
	"math"
	"strconv"
)

// Period that an answer is about. Times are Unix milliseconds.
type Period struct {
	Range string `json:"Range"` // hour or week
	Now   int64  `json:"Now"`
	Since int64  `json:"Since"` // nothing is known before this time
}

// History is the answer of GET /history. Each list has one number for each step, and the last step is under way.
type History struct {
	Period
	From     int64     `json:"From"`
	Step     int64     `json:"Step"` // when the first step begins, and how long each is
	Calls    []uint64  `json:"Calls"`
	Errors   []uint64  `json:"Errors"`
	Wakes    []uint64  `json:"Wakes"`
	CallMs   []float64 `json:"CallMs"`
	Replicas []float64 `json:"Replicas"`
	WakeMs   []float64 `json:"WakeMs"`
	Total    Figures   `json:"Total"`
}

// Figures of some time: three counts and three means. A mean of nothing is 0.
type Figures struct {
	Calls    uint64  `json:"Calls"`
	Errors   uint64  `json:"Errors"`
	Wakes    uint64  `json:"Wakes"`
	CallMs   float64 `json:"CallMs"`
	Replicas float64 `json:"Replicas"`
	WakeMs   float64 `json:"WakeMs"`
}

// Savings is the answer of GET /savings.
type Savings struct {
	Period
	// Text is Total in a sentence, and Basis says where its figures come from.
	Text       string    `json:"Text"`
	Basis      string    `json:"Basis"`
	Total      Saving    `json:"Total"`
	Own        Resources `json:"Own"` // what SlimFaas itself uses
	Namespaces []Saving  `json:"Namespaces"`
	Functions  []Saving  `json:"Functions"`
}

// Saving of one function, or of several together.
type Saving struct {
	Name            string  `json:"Name"`
	Namespace       string  `json:"Namespace"`
	Seconds         float64 `json:"Seconds"`  // for which it existed while SlimFaas ran
	Asleep          float64 `json:"Asleep"`   // share of that time, from 0 to 1
	Replicas        float64 `json:"Replicas"` // on average
	ReplicasAtStart int64   `json:"ReplicasAtStart"`
	// ReplicaMemory and ReplicaCores are those of one replica; 0 for several functions.
	ReplicaMemory int64   `json:"ReplicaMemory"`
	ReplicaCores  float64 `json:"ReplicaCores"`
	// Resources were free on average. They are below 0 where more than ReplicasAtStart replicas ran on average.
	Resources
}

// Resources are memory in bytes, and processors.
type Resources struct {
	Memory int64   `json:"Memory"`
	Cores  float64 `json:"Cores"`
	Source string  `json:"Source"` // Measured, Requests or Mixed; empty: not known
}

// Sources of Resources.
const (
	Measured = "measured"
	Requests = "requests"
	Mixed    = "mixed"
)

// Bytes as people read them: "3.1 GB".
func Bytes(n int64) string {
	value, units := float64(n)/1e6, []string{"MB", "GB", "TB"}
	for math.Abs(value) >= 999.5 && len(units) > 1 {
		value, units = value/1000, units[1:]
	}
	return Number(value) + " " + units[0]
}

// Number with as many decimals as people need: "240", "2.4", "0.02".
func Number(n float64) string {
	scale := 1.0
	switch size := math.Abs(n); {
	case size < 0.005:
		return "0"
	case size < 1:
		scale = 100
	case size < 10:
		scale = 10
	}
	return strconv.FormatFloat(math.Round(n*scale)/scale, 'f', -1, 64)
}

// Percent of a share. Only the whole is "100 %".
func Percent(share float64) string {
	if share < 1 {
		share = min(share, 0.99)
	}
	return fmt.Sprintf("%.0f %%", share*100)
}

// Words names the period: "the last week", or "the last 5 minutes" where no more is known.
func (p Period) Words() string {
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
