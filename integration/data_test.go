package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// store asks the routes of /data at one edge.
type store struct {
	t    *testing.T
	c    *cluster.Cluster
	edge int
}

// said is an answer. Without an answer, the status is 0 and the body is the error.
type said struct {
	status int
	header http.Header
	body   string
}

func (s said) etag() uint64 {
	n, _ := strconv.ParseUint(strings.Trim(s.header.Get("ETag"), `"`), 10, 64)
	return n
}

// doubt says whether a write may or may not have been done.
func (s said) doubt() bool { return s.status == 0 || s.header.Get("Outcome") == "unknown" }

func (s said) String() string { return fmt.Sprintf("%d %.300s", s.status, s.body) }

// ask sends a request such as "GET sets/a". Headers are written as "Name: value".
func (s store) ask(request, body string, headers ...string) said {
	method, path, _ := strings.Cut(request, " ")
	header := http.Header{}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		header.Add(name, value)
	}
	status, got, answer, err := s.c.Send(s.edge, method, "/data/"+path, header, []byte(body))
	if err != nil {
		return said{body: err.Error()}
	}
	return said{status, got, string(answer)}
}

// want asks, and wants a status and a body. A body of ours that is a problem only has to contain the text.
func (s store) want(request, body string, status int, text string, headers ...string) said {
	s.t.Helper()
	got := s.ask(request, body, headers...)
	isProblem := got.header.Get("Content-Type") == "application/problem+json"
	if got.status != status || text != anything && got.body != text && (!isProblem || !strings.Contains(got.body, text)) {
		s.t.Errorf("%.100s: %v, want %d %.100s", request, got, status, text)
	}
	return got
}

const anything = "…"

// listed returns the ids of a list with their ends, as "a=-1 b=null c=later".
func (s store) listed(request string) (lines, link string) {
	s.t.Helper()
	got := s.want(request, "", 200, anything)
	var all []map[string]json.RawMessage
	if err := json.Unmarshal([]byte(got.body), &all); err != nil || all == nil {
		s.t.Fatalf("%s: %v: %v", request, got, err)
	}
	for _, one := range all {
		end := string(one["expireAtUtcTicks"])
		if ticks, _ := strconv.ParseInt(end, 10, 64); ticks > time.Now().UnixMilli()*10_000+621_355_968_000_000_000 {
			end = "later"
		}
		lines += fmt.Sprintf(" %s=%s", bytes.Trim(one["id"], `"`), end)
	}
	return strings.TrimSpace(lines), got.header.Get("Link")
}

func (s store) wantList(request, want string) {
	s.t.Helper()
	if got, _ := s.listed(request); got != want {
		s.t.Errorf("%s lists %q, want %q", request, got, want)
	}
}

// gone waits for the end of an id.
func (s store) gone(path string) {
	s.t.Helper()
	s.c.Eventually(15*time.Second, path+" has ended", func() error {
		if got := s.ask("GET "+path, ""); got.status != http.StatusNotFound {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

const (
	storeBytes = 16 << 20
	fileBytes  = 12 << 20
)

// TestData asks three queue nodes through two edges for all that the original's callers and our pages rely on.
func TestData(t *testing.T) {
	rec := newRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges: 2, Functions: rec.yaml(fn{name: "fibonacci1"}),
		Env: []string{
			fmt.Sprint("QUEUE_STORE_BYTES=", storeBytes), fmt.Sprint("EDGE_MAX_BODY_BYTES=", fileBytes),
			"EDGE_TRUSTED_PROXIES=127.0.0.1/32",
		},
	})
	t.Run("the order of lists", func(t *testing.T) { listsHaveTheirOrder(store{t, c.With(t), 0}) })
	t.Run("side by side", func(t *testing.T) {
		for name, part := range map[string]func(store){
			"the original's tour": theOriginalsTour, "values": valuesKeepBytesAndEnds, "counters": countersCount,
			"bad input": badInputIsNamed, "conditions": conditionsDecide, "keys": keysCountOnce, "waiting": waitersAreTold,
			"small files": filesKeepTypeAndName, "strangers": strangersFindNothing, "the page": thePageOfDataIsTyped,
			"the command": theCommandKnowsData,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				part(store{t, c.With(t), 0})
			})
		}
	})
	t.Run("large files", func(t *testing.T) { largeFilesComeAndGo(store{t, c.With(t), 0}) })
	t.Run("no room", func(t *testing.T) { roomEnds(store{t, c.With(t), 0}) })
	t.Run("reads write nothing", func(t *testing.T) { readsWriteNothing(store{t, c.With(t), 0}) })
	c.Agreed(20 * time.Second)
}

// theOriginalsTour sends what the original's own script sends, and writes through one edge what the other one reads.
func theOriginalsTour(s store) {
	other := store{s.t, s.c, 1}
	made := func(got said) string {
		var id string
		if err := json.Unmarshal([]byte(got.body), &id); err != nil || !regexp.MustCompile(`^[0-9a-f]{32}$`).MatchString(id) {
			s.t.Errorf("no id in JSON: %v", got)
		}
		return id
	}
	set := made(s.want("POST sets?ttl=300000", "tour value", 200, anything))
	other.want("GET sets/"+set, "", 200, "tour value")
	s.want("POST sets/T-value", "ready", 200, `"T-value"`)
	other.want("GET sets", "", 200, anything)
	for _, step := range [][2]string{{"incr", "1"}, {"incrby?by=10", "11"}, {"decr", "10"}, {"decrby?by=2", "8"}} {
		s.want("POST sets/T-count/"+step[0], "", 200, step[1])
	}
	s.want("POST sets/T-decimal/incrbyfloat?by=1.25", "", 200, "1.25")
	s.want("POST sets/T-value/incr", "", 409, `"title":"Key/value command failed"`)
	s.want("POST sets/T-count/incrby", "", 400, `"Missing by."`)
	s.want("POST sets/T-count/incr?ttl=0", "", 400, `"Invalid ttl."`)
	began := time.Now()
	s.want("POST sets/T-ttl?ttl=1500", "short", 200, `"T-ttl"`)
	if got := other.ask("GET sets/T-ttl", ""); got.body != "short" && time.Since(began) < 1500*time.Millisecond {
		s.t.Errorf("before its end: %v", got)
	}
	other.gone("sets/T-ttl")
	hashset := made(s.want("POST hashsets?ttl=300000", "hashset sample", 200, anything))
	other.want("GET hashsets/"+hashset, "", 200, "hashset sample")
	other.want("GET sets/"+hashset, "", 404, anything)
	other.wantList("GET hashsets?prefix="+hashset, hashset+"=later")
	file := s.want("POST files?ttl=300000", "a text", 200, anything, "Content-Type: text/plain").body
	other.want("GET files/"+file, "", 200, "a text")
	other.wantList("GET files?prefix="+file, file+"=later")
	for _, path := range []string{"sets/" + set, "hashsets/" + hashset, "files/" + file} {
		s.want("DELETE "+path, "", 204, "")
		other.want("GET "+path, "", 404, "Nothing has this id")
		s.want("DELETE "+path, "", 204, "")
	}
}

func listsHaveTheirOrder(s store) {
	for table, want := range map[string]string{
		"sets": "b=-1 d=-1 c=later a=later", "hashsets": "b=null d=null c=later a=later",
		"files": "a=later b=-1 c=later d=-1",
	} {
		s.want("GET "+table, "", 200, "[]")
		for _, query := range []string{"id=d", "id=a&ttl=900000", "id=b", "id=c&ttl=300000", "id=e&ttl=0"} {
			s.want("POST "+table+"?"+query, "x", 200, anything)
		}
		s.wantList("GET "+table, want)
		first, link := s.listed("GET " + table + "?limit=3")
		next := regexp.MustCompile(`^</data/(.*)>; rel="next"$`).FindStringSubmatch(link)
		if next == nil {
			s.t.Fatalf("%s has the link %q", first, link)
		}
		rest, link := s.listed("GET " + next[1])
		if ids := regexp.MustCompile(`=\S+ ?`).ReplaceAllString(first+" "+rest, ""); ids != "abcd" || link != "" {
			s.t.Errorf("the pages of %s: %s, %s, then %q", table, first, rest, link)
		}
	}
}

func valuesKeepBytesAndEnds(s store) {
	s.want("POST sets?id=element1&ttl=123000", "hello", 200, `"element1"`)
	s.wantList("GET sets?prefix=element1", "element1=later")
	for _, value := range []string{"", "\x00\xff\n", "007", strings.Repeat("v", 1<<20)} {
		s.want("POST sets/element1", value, 200, `"element1"`, "Content-Type: text/html")
		if got := s.want("GET sets/element1", "", 200, value); got.header.Get("Content-Type") != "application/octet-stream" {
			s.t.Errorf("a value has the headers %v", got.header)
		}
	}
	s.wantList("GET sets?prefix=element1", "element1=-1")
	s.want("POST sets/element1?ttl=9223372036854775807", "x", 200, anything)
	s.want("GET sets?prefix=element1", "", 200, `[{"id":"element1","expireAtUtcTicks":3155378975999990000}]`)
	s.want("POST sets/element1?ttl=-1", "x", 200, `"element1"`)
	s.want("GET sets/element1", "", 404, anything)
	if got := s.want("POST sets?id=%20", "x", 200, anything); len(got.body) != 34 {
		s.t.Errorf("a blank id: %v", got)
	}
}

func countersCount(s store) {
	s.want("POST sets/c-12", "12", 200, anything)
	s.want("POST sets/c-12/decrby?by=5", "", 200, "7")
	s.want("POST sets/c-12/incrbyfloat?by=1.5", "ignored", 200, "8.5")
	s.want("GET sets/c-12", "", 200, "8.5")
	s.want("POST sets/c-12/incr", "", 409, "Value is not an integer.")
	s.want("POST sets/c-new/decrby?by=3", "", 200, "-3")
	for value, refusal := range map[string]string{
		"nope": "Value is not an integer.", " 1": "Value is not an integer.", "": "Value is not an integer.",
		"9223372036854775807": "Integer increment overflow.",
	} {
		before := s.want("POST sets/c-bad?ttl=600000", value, 200, anything)
		s.want("POST sets/c-bad/incr?ttl=1", "", 409, refusal)
		if after := s.want("GET sets/c-bad", "", 200, value); after.etag() != before.etag() {
			s.t.Errorf("a refused count has changed %q", value)
		}
	}
	s.want("POST sets/c-end?ttl=600000", "41", 200, anything)
	s.want("POST sets/c-end/incr", "", 200, "42")
	s.wantList("GET sets?prefix=c-end", "c-end=later")
	s.want("POST sets/c-end/incr?ttl=1", "", 200, "43")
	s.gone("sets/c-end")
	s.want("POST sets/c-end/incr", "", 200, "1")
	s.wantList("GET sets?prefix=c-end", "c-end=-1")

	var answers sync.Map
	var callers sync.WaitGroup
	for edge := range 2 {
		callers.Go(func() {
			for range 20 {
				got := store{s.t, s.c, edge}.want("POST sets/c-both/incr", "", 200, anything)
				if _, twice := answers.LoadOrStore(got.body, true); twice {
					s.t.Errorf("two calls made %s", got.body)
				}
			}
		})
	}
	callers.Wait()
	s.want("GET sets/c-both", "", 200, "40")
}

func badInputIsNamed(s store) {
	long := strings.Repeat("x", 201)
	s.want("POST sets/"+long[1:], "x", 200, anything)
	for _, id := range []string{long, "a%2Fb", "a%20b", "%C3%A9"} {
		for _, request := range []string{
			"POST sets/%s", "POST sets?id=%s", "GET sets/%s", "DELETE sets/%s", "POST sets/%s/incr", "POST hashsets?id=%s",
			"GET hashsets/%s", "POST files?id=%s", "GET files/%s", "DELETE files/%s",
		} {
			s.want(fmt.Sprintf(request, id), "", 400, `"Invalid id."`)
		}
	}
	address := strings.TrimPrefix(s.c.URL(0), "http://")
	for target, status := range map[string]int{
		"sets/" + long + " 5": 400, "files?id=" + long + " 5000000": 400, "files?ttl=abc 5000000": 400,
		"sets/large 1048577": 413, fmt.Sprint("files ", fileBytes+1): 413,
	} {
		path, length, _ := strings.Cut(target, " ")
		head := fmt.Sprintf("POST /data/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %s\r\n\r\n", path, length)
		if got := statusOf(s.t, address, head); got != status {
			s.t.Errorf("%.40s, before the body is sent: %d, want %d", target, got, status)
		}
	}
	for request, names := range map[string]string{
		"POST sets/a?ttl=abc": "ttl is", "POST sets/a?ttl=9223372036854775808": "ttl is", "POST files?ttl=1.5": "ttl is",
		"POST sets/a?ttl=%zz": "ttl is", "POST sets/a/incrby?by=x": "by is", "POST sets/a/incrby?by=1.5": "by is",
		"POST sets/a/incrbyfloat?by=1,5": "by is", "POST sets/a%20b/incrbyfloat?ttl=0": `"Missing by."`,
		"POST sets/a/decr?ttl=-5": `"Invalid ttl."`, "GET sets?limit=0": "limit is", "GET sets/a?wait=soon": "wait is",
		"POST files?id=sf-internal-x-internal": `"Invalid id."`,
	} {
		s.want(request, "", 400, names)
	}
	s.want("POST sets/a", "", 400, "If-None-Match", `If-None-Match: "*"`)
	s.want("POST sets/large", strings.Repeat("x", 1<<20+1), 413, "1048576 bytes")
	s.want("GET files/sf-internal-x-internal", "", 404, anything)
	s.want("DELETE files/sf-internal-x-internal", "", 404, anything)
	s.want("POST sets/a/multiply", "", 404, "incrbyfloat")
	for _, request := range []string{"PUT sets/a", "HEAD sets/a", "DELETE sets", "GET sets/a/incr", "POST files/a"} {
		s.want(request, "", 405, anything)
	}
}

func conditionsDecide(s store) {
	for _, table := range []string{"sets", "hashsets", "files"} {
		write, path := "POST "+table+"?id=guarded", table+"/guarded"
		s.want(write, "no", 412, "nothing has this id", "If-Match: *")
		first := s.want(write, "first", 200, anything, "If-None-Match: *").header.Get("ETag")
		if got := s.want(write, "no", 412, anything, "If-None-Match: *"); got.header.Get("ETag") != first {
			s.t.Errorf("%s: the 412 has the ETag %q, want %s", table, got.header.Get("ETag"), first)
		}
		s.want("GET "+path, "", 304, "", "If-None-Match: "+first)
		second := s.want(write, "second", 200, anything, "If-Match: "+first)
		s.want(write, "no", 412, anything, "If-Match: "+first)
		s.want("DELETE "+path, "", 412, anything, "If-Match: "+first)
		if got := s.want("GET "+path, "", 200, "second", "If-None-Match: "+first); got.etag() != second.etag() {
			s.t.Errorf("%s: the ETag %d was written, and %d is read", table, second.etag(), got.etag())
		}
		s.want("DELETE "+path, "", 204, "", "If-Match: "+second.header.Get("ETag"))
		if third := s.want(write, "third", 200, anything, "If-None-Match: *"); third.etag() <= second.etag() {
			s.t.Errorf("%s: the ETag %d follows %d", table, third.etag(), second.etag())
		}
	}
}

func keysCountOnce(s store) {
	other := store{s.t, s.c, 1}
	for request, body := range map[string]string{
		"POST sets/once/incr": "", "POST sets": "x", "POST files": strings.Repeat("f", 300<<10),
	} {
		first := s.want(request, body, 200, anything, "Idempotency-Key: k")
		if again := other.want(request, body, 200, first.body, "Idempotency-Key: k"); again.etag() != first.etag() {
			s.t.Errorf("%s: the ETags %d and %d", request, first.etag(), again.etag())
		}
		s.want(request+"?ttl=5000", body, 422, "another write", "Idempotency-Key: k")
	}
	s.want("POST files", strings.Repeat("g", 300<<10), 422, "another write", "Idempotency-Key: k")
	s.want("GET sets/once", "", 200, "1")
	for range 2 { // the holder of a lock whose answer was lost still gets the lock
		s.want("POST sets/once-lock", "me", 200, anything, "Idempotency-Key: k", "If-None-Match: *")
	}
}

func waitersAreTold(s store) {
	other := store{s.t, s.c, 1}
	// during sends the change when the request has had some time to begin its wait.
	during := func(change, body string, status int, text string, headers ...string) said {
		s.t.Helper()
		changed := make(chan said, 1)
		time.AfterFunc(300*time.Millisecond, func() { changed <- s.ask(change, body) })
		began := time.Now()
		other.want("GET sets/awaited?wait=60s", "", status, text, headers...)
		if took := time.Since(began); took > 20*time.Second {
			s.t.Errorf("after %s the waiter was told in %v", change, took)
		}
		return <-changed
	}
	unless := func(got said) string { return "If-None-Match: " + got.header.Get("ETag") }
	other.want("GET sets/awaited?wait=100ms", "", 404, anything)
	last := during("POST sets/awaited", "first", 200, "first")
	began := time.Now()
	other.want("GET sets/awaited?wait=400ms", "", 304, "", unless(last))
	if time.Since(began) < 390*time.Millisecond {
		s.t.Errorf("a wait of 400 ms took %v", time.Since(began))
	}
	// Waiters share a request to the queue, which goes on when the first waiter has left.
	var waiters sync.WaitGroup
	second, unlessFirst := strings.Repeat("second", 100_000), unless(last)
	waiters.Go(func() { other.ask("GET sets/awaited?wait=50ms", "", unlessFirst) })
	for range 3 {
		waiters.Go(func() { other.want("GET sets/awaited?wait=60s", "", 200, second, unlessFirst) })
	}
	last = during("POST sets/awaited", second, 200, second, unlessFirst)
	waiters.Wait()
	during("DELETE sets/awaited", "", 404, anything, unless(last))
	last = s.want("POST sets/awaited?ttl=700", "short", 200, anything)
	during("GET sets/awaited", "", 404, anything, unless(last))
}

func filesKeepTypeAndName(s store) {
	for _, c := range []struct {
		body, contentType, disposition string
		headers                        []string
	}{
		{"", "application/octet-stream", "attachment; filename=named; filename*=UTF-8''named", nil},
		{
			"<script>", "text/html", "attachment; filename=a.bin; filename*=UTF-8''a.bin",
			[]string{"Content-Type: text/html", `Content-Disposition: attachment; filename="a.bin"`},
		},
		{
			"--b\r\n", "multipart/form-data; boundary=b", `attachment; filename="_ 1.pdf"; filename*=UTF-8''%C3%A9%201.pdf`,
			[]string{
				"Content-Type: multipart/form-data; boundary=b",
				`Content-Disposition: attachment; filename=x; filename*=UTF-8''%C3%A9%201.pdf`,
			},
		},
	} {
		s.want("POST files?id=named", c.body, 200, "named", c.headers...)
		header := s.want("GET files/named", "", 200, c.body).header
		if header.Get("Content-Type") != c.contentType || header.Get("Content-Disposition") != c.disposition ||
			header.Get("Content-Length") != strconv.Itoa(len(c.body)) || header.Get("Content-Security-Policy") != "sandbox" {
			s.t.Errorf("%q has the headers %v", c.body, header)
		}
	}
}

func strangersFindNothing(s store) {
	s.want("POST sets/secret", "x", 200, anything)
	missing := s.want("GET sets/no-secret", "", 404, anything)
	for _, stranger := range []string{"X-Forwarded-For: 203.0.113.9", "Sec-Fetch-Site: cross-site"} {
		for _, request := range []string{"GET sets/secret", "DELETE sets/secret", "POST hashsets", "GET files/a%20b"} {
			s.want(request, "", 404, missing.body, stranger)
		}
		s.want("GET ", "", 404, anything, stranger)
	}
	s.want("GET sets/secret", "", 200, "x")
}

// thePageOfDataIsTyped gives the commands of docs/data.md to a shell. A comment begins what its command prints.
func thePageOfDataIsTyped(s store) {
	page, err := os.ReadFile("../docs/data.md")
	if err != nil {
		s.t.Fatal(err)
	}
	dir, report := s.t.TempDir(), strings.Repeat("%PDF\x00\n", 60_000)
	if err := os.WriteFile(filepath.Join(dir, "report.pdf"), []byte(report), 0o600); err != nil {
		s.t.Fatal(err)
	}
	script, wanted := `set -e; curl() { command curl -sS "$@"; }`, []string{}
	here := strings.NewReplacer("\\\n", "", "http://127.0.0.1:30021", s.c.URL(0))
	for line := range strings.Lines(here.Replace(string(page))) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			command, prints, _ := strings.Cut(command, "  # ")
			script += "\n" + command + "\nprintf '\\036'"
			wanted = append(wanted, strings.TrimSpace(prints))
		}
	}
	shell := exec.CommandContext(s.t.Context(), "bash", "-c", script)
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	printed := strings.Split(string(out), "\036")
	if err != nil || len(printed) != len(wanted)+1 || len(wanted) < 15 {
		s.t.Fatalf("%d commands: %v\n%s", len(wanted), err, out)
	}
	for i, want := range wanted {
		if !strings.HasPrefix(printed[i], want) || want == "" && printed[i] != "" {
			s.t.Errorf("command %d prints %q, want %q", i+1, printed[i], want)
		}
	}
	if copied, err := os.ReadFile(filepath.Join(dir, "copy.pdf")); err != nil || string(copied) != report {
		s.t.Errorf("the copy has %d bytes of %d: %v", len(copied), len(report), err)
	}
}

func theCommandKnowsData(s store) {
	p := somebodyAt(s.t, s.c)
	content := strings.Repeat("line\n", 80_000)
	if err := os.WriteFile(filepath.Join(p.dir, "notes.json"), []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
	p.types("data put typed-1 hello --ttl 10m", 0, "")
	p.types("data put typed-2 other --hashset", 0, "")
	p.types("data get typed-1", 0, "hello")
	p.types("data ls typed-", 0, "typed-1  in ")
	p.types("data ls typed- --hashset --json", 0, `"id": "typed-2"`)
	p.types("data put typed-3 @notes.json --file", 0, "")
	p.types("data get typed-3", 1, "add --file")
	if got := p.types("data get typed-3 --file", 0, "line"); got != strings.TrimSpace(content) {
		s.t.Errorf("the file has %d bytes of %d", len(got), len(content))
	}
	if header := s.want("GET files/typed-3", "", 200, content).header; header.Get("Content-Type") != "application/json" ||
		!strings.Contains(header.Get("Content-Disposition"), "notes.json") {
		s.t.Errorf("the file has the headers %v", header)
	}
	p.types("data rm typed-3 --file", 0, "")
	p.types("data ls typed- --file", 0, "There is none.")
	p.types("data get a/b", 2, "is no id")
	p.types("data put typed-4 @nowhere", 1, "nowhere")
}

func readsWriteNothing(s store) {
	s.want("POST files?id=read", strings.Repeat("r", 300<<10), 200, anything)
	const reads = 30
	leader := s.c.QueueLeader(0)
	before := gauge(s.t, s.c, leader, "slimfaas_raft_log_entries_total")
	for range reads {
		for _, request := range []string{"GET sets/a", "GET files/read", "GET hashsets"} {
			s.want(request, "", 200, anything)
		}
	}
	// Statistics and ends of values make a few entries.
	if entries := gauge(s.t, s.c, leader, "slimfaas_raft_log_entries_total") - before; entries >= reads/2 {
		s.t.Errorf("%d reads of each kind made %.0f entries", reads, entries)
	}
}
