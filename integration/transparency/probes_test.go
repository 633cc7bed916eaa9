package transparency

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A limit is a timer or a limit of the request path. It gets a scenario on each side of its value. Both must behave
// as without the edge, except that the scenario above a protection must meet it.
type limit struct {
	probe      probe
	protection string
	engines    []engine      // nil means all
	inherited  int           // the value, if Go defines it
	lowered    int           // the value on an edge of its own, for a setting that counts all exchanges of an edge
	timeout    time.Duration // the value that the probe gives a timeout, in place of its default
	isHeavy    bool          // it takes so much data or time that it runs only at full size, and on one engine
	isSingle   bool          // it runs on one engine, because all share this code
	isExact    bool          // probe just below the value and at it, instead of with a margin
}

// A probe makes a scenario reach amount, which is a size, a count, or a time in nanoseconds.
type probe func(s *scenario, amount int)

func limitScenarios(t *testing.T) (all []scenario) {
	inv := readInventory(t)
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		l := limits[name]
		value := l.inherited
		if value == 0 {
			value = inv.value(withoutSuffix(name))
		}
		base := scenario{setting: ordinary}
		if l.lowered > 0 {
			value = l.lowered
			base.edgeEnv = fmt.Sprint("EDGE_CALLER_PERCENT=100 ", name, "=", value)
		}
		if l.timeout > 0 {
			value = int(l.timeout)
		}
		if value == 0 {
			t.Fatalf("%s has no value", name)
		}
		amounts := []int{value * 3 / 4, value*5/4 + 1}
		switch {
		case l.isExact:
			amounts = []int{value - 1, value}
		case value >= int(time.Millisecond) && !strings.Contains(strings.ToLower(name), "bytes"):
			amounts = []int{value / 2, value * 3 / 2} // a busy machine needs a wider margin
		}
		for i, side := range []string{"below", "above"} {
			s := base
			s.name = name + "," + side
			if side == "above" {
				s.protection = l.protection
			}
			l.probe(&s, amounts[i])
			switch {
			case l.isHeavy && !isFullSize:
			case l.lowered > 0, l.isHeavy, l.isSingle:
				all = append(all, s)
			case l.engines != nil:
				all = append(all, onEachEngine(s, l.engines...)...)
			default:
				all = append(all, onEachEngine(s, engines...)...)
			}
		}
	}
	return all
}

func withoutSuffix(name string) string {
	name, _, _ = strings.Cut(name, ",")
	return name
}

// bodyOf returns a flow of about that size.
func bodyOf(size int) flow {
	count := size/(64<<10) + 1
	return flow{Count: count, Size: size / count}
}

// overGRPC applies a probe to a gRPC call.
func overGRPC(p probe) probe {
	return func(s *scenario, amount int) {
		s.request = exchanges["grpc-unary"]
		s.engine = http2
		p(s, amount)
	}
}

// overUpgrade applies a probe to an upgraded connection.
func overUpgrade(p probe) probe {
	return func(s *scenario, amount int) {
		s.request = exchanges["upgrade"]
		p(s, amount)
	}
}

func requestBody(s *scenario, size int)    { s.Up = bodyOf(size) }
func responseBody(s *scenario, size int)   { s.Down = bodyOf(size) }
func responseHeader(s *scenario, size int) { s.Padding = size }
func target(s *scenario, size int)         { s.target = "/" + strings.Repeat("t", size) }
func hops(s *scenario, count int)          { s.fields = []string{fmt.Sprint("SlimFaas-Hops: ", count)} }

func requestHeader(s *scenario, size int) {
	s.fields = []string{"X-Padding: " + strings.Repeat("p", size)}
}

func requestFields(s *scenario, count int) {
	for i := range count {
		s.fields = append(s.fields, fmt.Sprintf("X-Field-%d: 1", i))
	}
}

func chunkedResponse(s *scenario, size int) {
	s.Down = bodyOf(size)
	s.Down.Chunked = true
}

func bothBodies(s *scenario, size int) {
	s.Up = bodyOf(size)
	s.Down = bodyOf(size)
}

// duplexBody is an upload that begins after the response header.
func duplexBody(s *scenario, size int) {
	s.Up = bodyOf(size)
	s.Duplex = true
}

// unreadBodies are not read for a second, at both ends.
func unreadBodies(s *scenario, size int) {
	bothBodies(s, size)
	s.Up.ReadPause = time.Second
	s.Down.ReadPause = time.Second
}

// ignoredBody is an upload that the application rejects without reading it.
func ignoredBody(s *scenario, size int) {
	s.plan = plan{Up: bodyOf(size), Early: true, Status: http.StatusUnauthorized, Down: oneMessage}
}

// lateIgnoredBody is an ignoredBody whose end comes late.
func lateIgnoredBody(s *scenario, d int) {
	ignoredBody(s, 100<<10)
	s.Up.Pause = time.Duration(d)
}

func silentConnection(s *scenario, d int) { s.wait = time.Duration(d) }
func pausedHeader(s *scenario, d int)     { s.headerPause = time.Duration(d) }
func lateResponse(s *scenario, d int)     { s.HeaderDelay = time.Duration(d) }

func idleConnection(s *scenario, d int) {
	s.before = func(c *client) { c.do(request{}) }
	s.wait = time.Duration(d)
}

func pausedUpload(s *scenario, d int) {
	s.Up = flow{Count: 2, Size: 100, Pause: time.Duration(d)}
}

// pausedLargeUpload has a length, and exceeds what the fast path assembles in memory.
func pausedLargeUpload(s *scenario, d int) {
	s.Up = flow{Count: 2, Size: 20 << 10, Pause: time.Duration(d)}
}

func pausedResponse(s *scenario, d int) {
	s.Down = flow{Count: 2, Size: 100, Pause: time.Duration(d)}
}

func pausedReader(s *scenario, d int) {
	s.Down = bodyOf(bulkBytes)
	s.Down.ReadPause = time.Duration(d)
}

func pausedReplica(s *scenario, d int) {
	s.Up = bodyOf(bulkBytes)
	s.Up.ReadPause = time.Duration(d)
}

// upgradesOfHundred go to an edge that admits 100, so that a share in percent is a count.
func upgradesOfHundred(s *scenario, count int) {
	s.edgeEnv += " EDGE_MAX_UPGRADED=100"
	overUpgrade(overlapping)(s, count)
}

func responseTrailer(s *scenario, size int) {
	s.Down = flow{Count: 1, Size: 1, Chunked: true, Gap: time.Second, Trailer: size}
}
func requestTrailer(s *scenario, size int) {
	s.Up = flow{Count: 1, Size: 1, Chunked: true, Trailer: size}
}

func chunkExtension(s *scenario, size int) {
	s.Down = flow{Count: 1, Size: 1, Chunked: true, Gap: time.Second, Extension: size}
}

func chunkExtensions(s *scenario, totalSize int) {
	s.Down = flow{Count: 8, Size: 1, Chunked: true, Gap: time.Second / 8, Extension: totalSize / 8}
}

// withLogin applies a probe to a request with NTLM credentials.
func withLogin(p probe) probe {
	return func(s *scenario, amount int) {
		s.fields = []string{"Authorization: NTLM carol"}
		p(s, amount)
	}
}

func frozenClient(s *scenario, d int) {
	s.freeze = time.Duration(d)
	s.Linger = true // the kernel gives up sooner on a closed socket
	s.Down = flow{Count: 4, Size: 100, Gap: time.Second}
}

func frozenReplica(s *scenario, d int) {
	s.Freeze = time.Duration(d)
	s.Up = flow{Count: 4, Size: 100, Gap: time.Second}
}

// stalledReaders makes a crowd of unread responses that take that much of the budget for stalled streams.
func stalledReaders(s *scenario, size int) {
	const costPerStream = 160 << 10
	s.Down = bodyOf(windowBulkBytes)
	s.Down.ReadPause = callerIdleTimeout * 2 / 3
	s.spacing = time.Millisecond
	simultaneous(s, size/costPerStream)
}

// slowUpload sends faster than minRate on the side below, and slower on the side above.
func slowUpload(minRate int) probe {
	return func(s *scenario, amount int) {
		rate := 2 * minRate
		if amount > minRate {
			rate = minRate / 8
		}
		s.Up = flow{Count: int(2 * callerIdleTimeout / time.Second), Size: rate, Gap: time.Second}
	}
}

// simultaneous makes a crowd of requests that wait for each other.
func simultaneous(s *scenario, count int) {
	s.neighbour = crowd
	s.crowdSize = count - 1
	s.member = s.request
}

// overlapping makes a crowd of requests that stay open until some seconds after the last has been sent, whether or
// not the others are admitted.
func overlapping(s *scenario, count int) {
	s.Down = flow{Count: 1, Size: 1}
	s.hold = callerIdleTimeout / 4
	s.spacing = time.Millisecond
	simultaneous(s, count)
}

// in applies a probe in another state.
func in(state state, p probe) probe {
	return func(s *scenario, amount int) {
		s.state = state
		if state == asleep {
			s.coldStart = callerIdleTimeout / 4
		}
		p(s, amount)
	}
}

// annotated applies a probe to a function with these annotations.
func annotated(p probe, annotations ...string) probe {
	return func(s *scenario, amount int) {
		s.annotations = annotations
		p(s, amount)
	}
}

// withField adds a field to the request of a probe.
func withField(line string, p probe) probe {
	return func(s *scenario, amount int) {
		p(s, amount)
		s.fields = append(s.fields, line)
	}
}

// overTCP applies a probe to a TCP port.
func overTCP(p probe) probe {
	return func(s *scenario, amount int) {
		s.entrance = byTCP
		p(s, amount)
	}
}

// times applies a probe to a constant that counts units of that size.
func times(unit int, p probe) probe {
	return func(s *scenario, count int) { p(s, count*unit) }
}

// slowStart is a request to a function that takes that long to wake.
func slowStart(s *scenario, d int) {
	s.state = asleep
	s.coldStart = time.Duration(d)
}

// preferredWait is a slowStart whose caller is willing to wait for ever, although the function's timeout is short.
var preferredWait = withField("Prefer: wait=86400", annotated(slowStart, httpTimeout(explicitTimeout)))

// explicitTimeout is the value of the timeouts that scenarios set by annotation.
const explicitTimeout = 10 * time.Second

func httpTimeout(d time.Duration) string {
	return fmt.Sprintf(`SlimFaas/Configuration: '{"DefaultSync": {"HttpTimeout": %.0f}}'`, d.Seconds())
}

// browserWaits is a browser's request to a function with a waiting page. No process reliably starts in less than the
// delay of that page, so on the side below, the function has just been woken.
func browserWaits(s *scenario, _ int) {
	s.annotations = []string{`SlimFaas/WaitingPage: "true"`}
	s.fields = []string{"Accept: text/html", "Sec-Fetch-Mode: navigate"}
	if s.protection != "" {
		slowStart(s, int(callerIdleTimeout))
	} else {
		s.before = func(c *client) { c.do(request{}) } // waits until this edge knows that the function is ready
	}
}

// fullBacklog is a request that needs a new connection while the application accepts none for a while.
func fullBacklog(s *scenario, d int) {
	s.isolated = true
	s.server = recycling
	s.delay = 2*time.Duration(d) + time.Second // the client repeats its SYN at growing intervals
	s.before = func(c *client) {
		other := newClient(c.ctx, c.route)
		other.do(request{plan: plan{Deaf: time.Duration(d)}})
	}
}

// staleConnections is a request after the application has closed that many idle connections.
func staleConnections(s *scenario, count int) {
	s.isolated = true
	s.before = func(c *client) {
		r := request{plan: plan{Group: newID(), Barrier: count, DropIdle: true}}
		var others sync.WaitGroup
		for range count {
			others.Go(func() { newClient(c.ctx, c.route).do(r) })
		}
		others.Wait()
	}
}

// alternating is a request after that many on its connection, with an upload among them that the event loop hands over.
func alternating(s *scenario, count int) {
	s.before = func(c *client) {
		for range 2 {
			for range count {
				c.do(request{})
			}
			c.do(request{plan: plan{Up: chunked}})
		}
	}
}

// handovers is a request after that many uploads on its connection, with few plain requests between them.
func handovers(s *scenario, count int) {
	s.before = func(c *client) {
		for range count {
			c.do(request{})
			c.do(request{plan: plan{Up: chunked}})
		}
	}
}

// slowReaders makes a crowd whose responses fill the buffers before anyone reads them.
func slowReaders(s *scenario, count int) {
	s.Down = bodyOf(bulkBytes)
	s.Down.ReadPause = callerIdleTimeout / 4
	simultaneous(s, count)
}
