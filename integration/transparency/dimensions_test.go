package transparency

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// An entrance is how the caller addresses the function.
type entrance string

const (
	byPath entrance = "path"
	byHost entrance = "host"
	byPort entrance = "port"
	byTLS  entrance = "tls" // and by host name
	byTCP  entrance = "tcp" // only some scenarios, because the edge sees nothing but bytes there
)

// An engine is the part of the edge that a request meets first.
type engine string

const (
	eventLoop engine = "loop"
	fastPath  engine = "fastpath"
	netHTTP   engine = "nethttp"
	http2     engine = "http2"
)

// A neighbour is what else happens near an exchange.
type neighbour string

const (
	alone   neighbour = "alone"
	stalled neighbour = "stalled" // an upload of the same client that the application never reads
	login   neighbour = "login"   // another user has just logged in with NTLM
	crowd   neighbour = "crowd"   // the same client runs many such exchanges, which all wait for each other
)

// A server is the way in which the application takes requests.
type server string

const (
	concurrent server = "concurrent"
	serial     server = "serial"    // one request at a time
	recycling  server = "recycling" // closes HTTP/1.1 connections after a response, and sends GOAWAY after a second
)

// A state is the condition of the function and of SlimFaas during an exchange.
type state string

const (
	warm        state = "warm"
	asleep      state = "asleep"
	justWoken   state = "woken"
	draining    state = "draining"     // the function is paused after the request has reached it
	restarting  state = "restarting"   // the function is restarted after the request has reached it
	controlDown state = "control-down" // the scaler and the queue have been killed
)

var (
	entrances  = []entrance{byPath, byHost, byPort, byTLS}
	engines    = []engine{eventLoop, fastPath, netHTTP, http2}
	neighbours = []neighbour{alone, stalled, login, crowd}
	servers    = []server{concurrent, serial, recycling}
	states     = []state{warm, asleep, justWoken, draining, restarting, controlDown}

	stopReasons = map[state]stopReason{draining: forPause, restarting: forRestart}
)

const (
	// bulkBytes is more than the socket buffers between the two ends absorb.
	bulkBytes = 6 << 20
	// windowBulkBytes is more than the window of an HTTP/2 stream.
	windowBulkBytes = 5 << 18
)

var (
	oneMessage = flow{Count: 1, Size: 1 << 10}
	sized      = flow{Count: 16, Size: 1 << 10}
	chunked    = flow{Count: 16, Size: 1 << 10, Chunked: true}
)

var exchanges = map[string]request{
	"plain":       {plan: plan{Down: oneMessage, Fields: []string{"x-amz-meta-owner: x"}}},
	"upload":      {plan: plan{Up: sized, Down: oneMessage}},
	"download":    {plan: plan{Down: sized}},
	"sse":         {plan: plan{Down: chunked, Fields: []string{"Content-Type: text/event-stream"}}},
	"duplex":      {plan: plan{Up: chunked, Down: chunked, Duplex: true}},
	"upgrade":     {plan: plan{Up: sized, Down: sized, Duplex: true}, upgrade: "websocket"},
	"grpc-unary":  {plan: plan{Up: oneMessage, Down: oneMessage}, grpc: true},
	"grpc-error":  {plan: plan{Up: oneMessage, Status: 5}, grpc: true},
	"grpc-client": {plan: plan{Up: sized, Down: oneMessage}, grpc: true},
	"grpc-server": {plan: plan{Up: oneMessage, Down: sized}, grpc: true},
	"grpc-bidi":   {plan: plan{Up: sized, Down: sized, Duplex: true}, grpc: true},
}

// paces go as far as the protections allow. Upgrades and gRPC have fewer of those, so they outlast all timeouts.
var paces = map[string]func(r *request){
	"fast": func(*request) {},
	"trickling": func(r *request) {
		r.Down.Gap = callerIdleTimeout / 8
		r.Up.Gap = callerIdleTimeout / 8
		r.Up.Size = int(r.Up.Gap.Seconds() * 1024)
		if r.isUnlimited() {
			r.Up.Size = 100
		}
	},
	"silent-before": func(r *request) {
		r.HeaderDelay = responseTimeout / 2
		if r.grpc {
			r.HeaderDelay = outlasting
		} else if r.Duplex {
			r.HeaderDelay = callerIdleTimeout / 2 // its upload has not begun by then
		}
	},
	"silent-after": func(r *request) {
		r.Down.Pause = outlasting
		if r.isUnlimited() && r.Up.Count > 1 && r.Duplex {
			r.Up.Pause = outlasting
		}
	},
	"client-not-reading": func(r *request) {
		r.Down.ReadPause = callerIdleTimeout / 2
		r.Down.Size = bulkBytes / max(r.Down.Count, 1)
	},
	"server-not-reading": func(r *request) {
		r.Up.ReadPause = callerIdleTimeout * 5 / 4
		r.Up.Size = bulkBytes / max(r.Up.Count, 1)
	},
}

func (r request) isUnlimited() bool { return r.grpc || r.upgrade != "" }

// isStanding reports whether the exchange is a connection that lasts as long as its caller likes.
func (r request) isStanding() bool {
	return r.upgrade != "" || fieldValue(r.Fields, "Content-Type") == "text/event-stream"
}

// A setting is the surroundings of an exchange.
type setting struct {
	entrance  entrance
	engine    engine
	neighbour neighbour
	server    server
	state     state
}

// A combination has one value of each dimension.
type combination struct {
	exchange, pace string
	setting
}

func (c combination) isPossible() bool {
	r := exchanges[c.exchange]
	switch {
	case r.grpc && (c.engine != http2 || c.entrance == byPath):
		return false
	case r.upgrade != "" && c.engine == http2:
		return false
	case c.entrance == byTLS && c.engine == eventLoop:
		return false
	case stopReasons[c.state] != "" && r.isStanding():
		return false // whether a drain closes it is the subject of stopScenarios
	case c.server == serial && c.neighbour == crowd:
		return c.pace == "fast" && stopReasons[c.state] == "" // the pauses would add up
	}
	return true
}

// pairs returns all pairs of the combination's values.
func (c combination) pairs() (pairs [][2]string) {
	values := []string{
		c.exchange, c.pace, string(c.neighbour), string(c.entrance), string(c.engine), string(c.server), string(c.state),
	}
	for i, first := range values {
		for _, second := range values[:i] {
			pairs = append(pairs, [2]string{first, second})
		}
	}
	return pairs
}

// cells returns the possible combinations, grouped by exchange, pace, neighbour and HTTP version.
func cells() (all [][]combination) {
	for _, exchange := range slices.Sorted(maps.Keys(exchanges)) {
		for _, pace := range slices.Sorted(maps.Keys(paces)) {
			for _, n := range neighbours {
				all = append(all, cell(exchange, pace, n, engines[:3]), cell(exchange, pace, n, engines[3:]))
			}
		}
	}
	return slices.DeleteFunc(all, func(cell []combination) bool { return len(cell) == 0 })
}

func cell(exchange, pace string, n neighbour, engines []engine) (possible []combination) {
	for _, entrance := range entrances {
		for _, engine := range engines {
			for _, server := range servers {
				for _, state := range states {
					if c := (combination{exchange, pace, setting{entrance, engine, n, server, state}}); c.isPossible() {
						possible = append(possible, c)
					}
				}
			}
		}
	}
	return possible
}

// matrix takes from each cell the combination whose pairs have been used least so far.
func matrix() (chosen []combination) {
	uses := map[[2]string]int{}
	novelty := func(c combination) (sum float64) {
		for _, pair := range c.pairs() {
			sum += 1 / float64(1+4*uses[pair])
		}
		return sum
	}
	for _, cell := range cells() {
		var best combination
		var bestNovelty float64
		for _, c := range cell {
			if n := novelty(c); n > bestNovelty {
				best = c
				bestNovelty = n
			}
		}
		for _, pair := range best.pairs() {
			uses[pair]++
			if s := state(pair[0]); s == asleep || s == justWoken || stopReasons[s] != "" {
				uses[pair] += 4 // these scenarios cost a cold start
			}
		}
		chosen = append(chosen, best)
	}
	return chosen
}

// matrixScenarios returns the matrix in batches of scenarios that take about the same time.
func matrixScenarios() (all []scenario) {
	const batchSize = 6
	for _, c := range matrix() {
		all = append(all, c.scenario())
	}
	slices.SortStableFunc(all, func(a, b scenario) int { return cmp.Compare(a.planned(), b.planned()) })
	counts := map[string]int{}
	for i, s := range all {
		kind := fmt.Sprint(s.state, s.server)
		all[i].batchName = fmt.Sprint(s.server, counts[kind]/batchSize)
		counts[kind]++
	}
	return all
}

func (c combination) scenario() scenario {
	s := scenario{name: c.exchange + "," + c.pace, setting: c.setting, request: exchanges[c.exchange]}
	paces[c.pace](&s.request)
	if c.state == asleep {
		s.coldStart = time.Second / 2
	}
	if s.stop = stopReasons[c.state]; s.stop != "" {
		s.hold = 2 * time.Second // a drain that ignored the exchange would have stopped the replica by then
	}
	if c.engine == http2 { // windows hold less than sockets
		s.Down.Size = min(s.Down.Size, windowBulkBytes/max(s.Down.Count, 1))
	}
	if s.grpc {
		s.Up.Size = min(s.Up.Size, windowBulkBytes/max(s.Up.Count, 1))
	}
	if c.neighbour == crowd {
		s.crowdSize = 12 // more than a replica gets during its warm-up
		if c.pace == "fast" && isFullSize {
			s.crowdSize = 200
		}
		s.member = s.request
		s.member.Up.Size = min(s.Up.Size, 8<<10)
		s.member.Down.Size = min(s.Down.Size, 1<<10)
	}
	return s
}

func TestMatrixCoversEveryPair(t *testing.T) {
	covered := map[[2]string]bool{}
	for _, c := range matrix() {
		for _, pair := range c.pairs() {
			covered[pair] = true
		}
	}
	for _, c := range slices.Concat(cells()...) {
		for _, pair := range c.pairs() {
			if !covered[pair] {
				covered[pair] = true
				t.Errorf("no scenario combines %s with %s", pair[0], pair[1])
			}
		}
	}
}

// A scenario is a request in its setting.
type scenario struct {
	name string
	request
	setting
	before      func(*client) // what the client does first
	member      request       // what the neighbours in a crowd do
	crowdSize   int           // how many of them there are
	spacing     time.Duration // between the starts of the members, which then do not wait for each other
	protection  string        // the name of the allowed difference that must occur
	edgeEnv     string        // the settings of an edge that serves only this limit's scenarios
	batchName   string        // scenarios with the same name and state share a cold start or a stop
	annotations []string      // of the function, as lines of YAML
	isolated    bool          // the scenario disturbs the application, so that it needs one of its own on both sides
	delay       time.Duration // how much longer the request takes because of what came before
	coldStart   time.Duration // how long a function that is asleep takes to start
	stop        stopReason    // why the replica must stop during the exchange, if it must
	hold        time.Duration // how long the end of the response is held back after that, or after a crowd has been sent
}

// planned returns how long the scenario may take without a sign of progress.
func (s scenario) planned() time.Duration {
	return max(s.duration(), s.member.duration()) + s.delay + s.coldStart + s.stop.delay() + s.hold
}

// pauseTime returns how much of the request's duration is spent waiting.
func (r request) pauseTime() time.Duration {
	r.Up.Size = 0
	r.Down.Size = 0
	return r.duration()
}

func (s scenario) fullName() string {
	name := strings.ReplaceAll(s.name, "/", "-") // a slash would start a subtest
	return fmt.Sprintf("%s,%s,%s,%s,%s,%s", name, s.neighbour, s.entrance, s.engine, s.server, s.state)
}
