package call_test

import (
	"bufio"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// last is sent behind everything else: its answer says that all others have come.
const last = "GET /health HTTP/1.1\r\nHost: e\r\nConnection: close\r\n\r\n"

// sent is what a caller sends, and how.
type sent struct {
	raw  []byte
	cut  int  // the bytes from there on follow after the first answer, or after wait
	end  bool // nothing follows raw, and the caller ends its side after the last answer; else it sends last
	late bool // wait is long
	warm bool // a call comes first, so the event loop has the connection; raw comes four times, and last by itself
}

// wait is how long the second part of a request takes: less than the lane waits for it, or more.
func (s sent) wait() time.Duration {
	if s.late {
		return 70 * time.Millisecond
	}
	return 3 * time.Millisecond
}

// pieces are the writes of the caller.
func (s sent) pieces() (all [][]byte) {
	behind := []byte(last)
	if s.end {
		behind = nil
	}
	all = [][]byte{s.raw[:s.cut], slices.Concat(s.raw[s.cut:], behind)}
	if s.warm {
		all = [][]byte{[]byte(get("/first")), s.raw[:s.cut], s.raw[s.cut:], s.raw, s.raw, s.raw, behind}
	}
	return slices.DeleteFunc(all, func(piece []byte) bool { return len(piece) == 0 })
}

// write all of it. Each piece follows when something of an answer has come, or after wait.
func (s sent) write(c net.Conn, answered <-chan struct{}) {
	for i, piece := range s.pieces() {
		if i > 0 {
			select {
			case <-answered:
			case <-time.After(s.wait()):
			}
		}
		if _, err := c.Write(piece); err != nil {
			return // the edge has ended the connection, which the caller reads
		}
	}
}

// say sends bytes to an edge and gives what its caller reads, until the end or a silence, without what differs each time.
func (e *edge) say(t testing.TB, what sent, silence time.Duration) []string {
	t.Helper()
	c, err := net.Dial("tcp", e.address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	answered, written := notify.New(), make(chan struct{})
	go func() {
		defer close(written)
		what.write(c, answered)
	}()
	var all []byte
	ends := what.end
	for buffer := make([]byte, 16<<10); ; {
		_ = c.SetReadDeadline(time.Now().Add(what.wait() + silence))
		n, err := c.Read(buffer)
		all = append(all, buffer[:n]...)
		if n > 0 {
			answered.Send()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && !closed(written) {
			continue
		}
		if ends && errors.Is(err, os.ErrDeadlineExceeded) {
			ends = false
			_ = c.(*net.TCPConn).CloseWrite()
			continue
		}
		if err != nil {
			return heard(all)
		}
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// dates all become the same one before answers are taken apart: behind the answer to a HEAD, heads count as a body.
var dates = regexp.MustCompile(`\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT`)

// heard takes answers apart: fields have no order, and chunks no lengths that mean anything.
func heard(raw []byte) (all []string) {
	raw = dates.ReplaceAll(raw, []byte("Thu, 01 Jan 1970 00:00:00 GMT"))
	for in := bufio.NewReader(bytes.NewReader(raw)); ; {
		answer, err := http.ReadResponse(in, nil)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return all
		}
		if err != nil {
			rest, _ := io.ReadAll(in)
			return append(all, fmt.Sprintf("%v %q", err, rest))
		}
		body, err := io.ReadAll(answer.Body)
		answer.Header.Del("Date")
		all = append(all, fmt.Sprintf("%s %v length %d %v close %v: %q %v %v",
			answer.Status, answer.Header, answer.ContentLength, answer.TransferEncoding, answer.Close, body, answer.Trailer, err))
	}
}

// through gives what the caller reads and what the function sees. With a longer silence there is also time for what a busy machine has kept
// back: a request that breaks off is answered before the function has seen it.
func (e *edge) through(t testing.TB, function *recorder, what sent, silence time.Duration) (heard, saw []string) {
	t.Helper()
	settle := silence / 5
	if silence < time.Second {
		settle = 0
	}
	<-time.After(settle)
	function.taken()
	heard = e.say(t, what, silence)
	<-time.After(settle)
	return heard, function.taken()
}

// rigs are pairs of edges with and without the fast lane, each pair in front of a recorder. Inputs mostly wait, so
// several seeds run at once.
type rigs chan rig

type rig struct {
	saw        *recorder
	fast, slow *edge
}

func newRigs(f *testing.F, start func(fast bool, address string) *edge) rigs {
	all := make(rigs, 6)
	for range cap(all) {
		saw := newRecorder(f)
		all <- rig{saw, start(true, saw.address), start(false, saw.address)}
	}
	return all
}

// take a rig until the test ends.
func (all rigs) take(t *testing.T) (saw *recorder, fast, slow *edge) {
	t.Parallel()
	one := <-all
	t.Cleanup(func() { all <- one })
	return one.saw, one.fast, one.slow
}

// requests are those of the tables of integration/clients, of its smuggled requests and of package gate, a quoted one a line.
//
//go:embed testdata/requests.txt
var requests string

// FuzzTheFastLaneChangesNothing: whatever a caller sends, at once or in two parts, the function gets the same requests and the caller the
// same answers, with the fast lane and its event loop, and with net/http alone.
func FuzzTheFastLaneChangesNothing(f *testing.F) {
	first := get("/first")
	for line := range strings.Lines(requests) {
		raw, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			f.Fatalf("%s: %v", line, err)
		}
		f.Add([]byte(raw), 0, false, false, false)
		f.Add([]byte(raw), 0, false, false, true)
	}
	const post = "POST /function/app/post HTTP/1.1\r\nHost: e\r\nContent-Length: 2\r\n\r\nhi"
	for _, behind := range []string{"\r\n", "\r\n\r\n", "\n\r\n\r\n", "\r", "", "x", post, " ", "0\r\n\r\n"} {
		f.Add([]byte(post+behind), 0, false, false, false)
		f.Add([]byte(post+behind), len(post), false, false, false)
		f.Add([]byte(post+behind), len(post), false, false, true)
		f.Add([]byte(post+behind), len(post)+1, true, false, false)
		f.Add([]byte("PUT"+strings.TrimPrefix(post, "POST")+behind), 0, false, false, false)
	}
	for _, cut := range []int{1, 4, 30, strings.Index(post, "\r\n\r\n") + 3, len(post) - len("hi"), len(post) - 1} {
		for _, late := range []bool{false, true} {
			f.Add([]byte(post), cut, false, late, false)
			f.Add([]byte(first+post), len(first)+cut, false, late, false)
			f.Add([]byte(post), cut, false, late, true)
			f.Add([]byte(post[:cut]), 0, true, late, false)
			f.Add([]byte(first+post[:cut]), len(first), true, late, false)
		}
	}
	f.Add([]byte("HEAD"+strings.TrimPrefix(first, "GET")), 0, true, false, true)
	f.Add([]byte("HEAD /nowhere HTTP/1.1\r\nHost: e\r\n\r\n"), 0, true, true, true)
	for path := range answers {
		f.Add([]byte(get(path)+get("/next")), 0, false, false, false)
		f.Add([]byte(get(path)+get("/next")), len(get(path)), false, false, false)
		f.Add([]byte(get(path)), 0, true, false, false)
		f.Add([]byte(get(path)), 0, false, false, true)
	}
	rigs := newRigs(f, func(fast bool, address string) *edge { return newEdge(f, fast, address) })
	f.Fuzz(func(t *testing.T, raw []byte, cut int, end, late, warm bool) {
		saw, fast, slow := rigs.take(t)
		what := sent{raw: raw, cut: min(max(cut, 0), len(raw)), end: end, late: late, warm: warm}
		for _, silence := range []time.Duration{50 * time.Millisecond, time.Second, 5 * time.Second} {
			heardFast, sawFast := fast.through(t, saw, what, silence)
			heardSlow, sawSlow := slow.through(t, saw, what, silence)
			if bytes.HasPrefix(raw, []byte("PRI * HTTP/2.0\r\n\r\n")) {
				heardFast, heardSlow = nil, nil // the frames of HTTP/2 come in any order, and from net/http in any case
				// A stream that is wrong is ended at once, and its request may have gone on by then.
				sawFast, sawSlow = slices.DeleteFunc(sawFast, brokenOff), slices.DeleteFunc(sawSlow, brokenOff)
			}
			if slices.Equal(heardFast, heardSlow) && slices.Equal(sawFast, sawSlow) {
				return
			}
			if silence > time.Second { // else the machine may have been busy
				t.Errorf("%q, cut at %d, end %v, late %v, warm %v\n"+
					"the caller reads\n%s\nand without the lane\n%s\n"+
					"the function sees\n%s\nand without the lane\n%s",
					raw, what.cut, end, late, warm,
					strings.Join(heardFast, "\n"), strings.Join(heardSlow, "\n"), strings.Join(sawFast, "\n"), strings.Join(sawSlow, "\n"))
			}
		}
	})
}

func brokenOff(request string) bool { return strings.HasSuffix(request, "a body that breaks off") }
