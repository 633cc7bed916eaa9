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

// DataClient sends requests to the /data API of one edge.
type DataClient struct {
	t    *testing.T
	c    *cluster.Cluster
	edge int
}

// DataResponse is a response of the /data API. If the request failed, the status is 0 and the body holds the
// error.
type DataResponse struct {
	status int
	header http.Header
	body   string
}

// etag returns the response's ETag as a number, or 0 if it has none.
func (r DataResponse) etag() uint64 {
	n, _ := strconv.ParseUint(strings.Trim(r.header.Get("ETag"), `"`), 10, 64)
	return n
}

// outcomeUnknown reports whether the write may or may not have been executed.
func (r DataResponse) outcomeUnknown() bool {
	return r.status == 0 || r.header.Get("Outcome") == "unknown"
}

func (r DataResponse) String() string { return fmt.Sprintf("%d %.300s", r.status, r.body) }

// do sends a request such as "GET sets/a", whose path is relative to /data/. Headers are written as "Name:
// value".
func (d DataClient) do(request, body string, headers ...string) DataResponse {
	method, path, _ := strings.Cut(request, " ")
	header := http.Header{}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		header.Add(name, value)
	}
	status, got, respBody, err := d.c.Send(d.edge, method, "/data/"+path, header, []byte(body))
	if err != nil {
		return DataResponse{body: err.Error()}
	}
	return DataResponse{status, got, string(respBody)}
}

// want sends a request and checks that the response has the given status and the body text. A problem
// response only has to contain text.
func (d DataClient) want(request, body string, status int, text string, headers ...string) DataResponse {
	d.t.Helper()
	got := d.do(request, body, headers...)
	isProblem := got.header.Get("Content-Type") == "application/problem+json"
	if got.status != status || text != anyBody && got.body != text && (!isProblem || !strings.Contains(got.body, text)) {
		d.t.Errorf("%.100s: %v, want %d %.100s", request, got, status, text)
	}
	return got
}

// anyBody matches every response body when passed as the expected text.
const anyBody = "…"

// list sends a list request. It returns the ids with their expiry, as in "a=-1 b=null c=later", and the Link
// header.
func (d DataClient) list(request string) (lines, link string) {
	d.t.Helper()
	got := d.want(request, "", 200, anyBody)
	var all []map[string]json.RawMessage
	if err := json.Unmarshal([]byte(got.body), &all); err != nil || all == nil {
		d.t.Fatalf("%s: %v: %v", request, got, err)
	}
	for _, item := range all {
		expiry := string(item["expireAtUtcTicks"])
		if ticks, _ := strconv.ParseInt(expiry, 10, 64); ticks > time.Now().UnixMilli()*10_000+621_355_968_000_000_000 {
			expiry = "later"
		}
		lines += fmt.Sprintf(" %s=%s", bytes.Trim(item["id"], `"`), expiry)
	}
	return strings.TrimSpace(lines), got.header.Get("Link")
}

// wantList sends a list request and compares the result, in the form "a=-1 b=null c=later", with want.
func (d DataClient) wantList(request, want string) {
	d.t.Helper()
	if got, _ := d.list(request); got != want {
		d.t.Errorf("%s lists %q, want %q", request, got, want)
	}
}

// waitForExpiry waits until a GET of path returns 404.
func (d DataClient) waitForExpiry(path string) {
	d.t.Helper()
	d.c.Eventually(15*time.Second, path+" has finished", func() error {
		if got := d.do("GET "+path, ""); got.status != http.StatusNotFound {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

const (
	storeCapacity = 16 << 20
	maxFileBytes  = 12 << 20
)

// TestData checks, on three queue nodes and two edges, the data API behaviour that our documentation promises
// and that callers of SlimFaas for .NET rely on.
func TestData(t *testing.T) {
	rec := NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges: 2, Functions: rec.functionsYAML(Function{name: "fibonacci1"}),
		Env: []string{
			fmt.Sprint("QUEUE_STORE_BYTES=", storeCapacity), fmt.Sprint("EDGE_MAX_BODY_BYTES=", maxFileBytes),
			"EDGE_TRUSTED_PROXIES=127.0.0.1/32",
		},
	})
	t.Run("the order of lists", func(t *testing.T) { testListOrder(DataClient{t, c.With(t), 0}) })
	t.Run("parallel", func(t *testing.T) {
		for name, part := range map[string]func(DataClient){
			".NET tour script": testDotNetTourScript, "values": testValuesKeepBytesAndTTL, "counters": testCounters,
			"invalid requests": testInvalidDataRequests, "conditions": testConditionalRequests,
			"idempotency keys": testDataIdempotencyKeys, "long polls": testLongPolls,
			"small files": testFilesKeepTypeAndName, "external callers": testDataIsHiddenFromExternalCallers,
			"documentation examples": testDataDocExamples, "CLI": testDataCLI,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				part(DataClient{t, c.With(t), 0})
			})
		}
	})
	t.Run("large files", func(t *testing.T) { testLargeFiles(DataClient{t, c.With(t), 0}) })
	t.Run("store capacity", func(t *testing.T) { testStoreCapacity(DataClient{t, c.With(t), 0}) })
	t.Run("reads write nothing", func(t *testing.T) { testReadsWriteNoLogEntries(DataClient{t, c.With(t), 0}) })
	c.Agreed(20 * time.Second)
}

// testDotNetTourScript sends the requests of the tour script of SlimFaas for .NET. It writes through one edge
// and reads through the other.
func testDotNetTourScript(data DataClient) {
	other := DataClient{data.t, data.c, 1}
	generatedID := func(got DataResponse) string {
		var id string
		if err := json.Unmarshal([]byte(got.body), &id); err != nil || !regexp.MustCompile(`^[0-9a-f]{32}$`).MatchString(id) {
			data.t.Errorf("no id in JSON: %v", got)
		}
		return id
	}
	set := generatedID(data.want("POST sets?ttl=300000", "tour value", 200, anyBody))
	other.want("GET sets/"+set, "", 200, "tour value")
	data.want("POST sets/T-value", "ready", 200, `"T-value"`)
	other.want("GET sets", "", 200, anyBody)
	for _, step := range [][2]string{{"incr", "1"}, {"incrby?by=10", "11"}, {"decr", "10"}, {"decrby?by=2", "8"}} {
		data.want("POST sets/T-count/"+step[0], "", 200, step[1])
	}
	data.want("POST sets/T-decimal/incrbyfloat?by=1.25", "", 200, "1.25")
	data.want("POST sets/T-value/incr", "", 409, `"title":"Key/value command failed"`)
	data.want("POST sets/T-count/incrby", "", 400, `"Missing by."`)
	data.want("POST sets/T-count/incr?ttl=0", "", 400, `"Invalid ttl."`)
	start := time.Now()
	data.want("POST sets/T-ttl?ttl=1500", "short", 200, `"T-ttl"`)
	if got := other.do("GET sets/T-ttl", ""); got.body != "short" && time.Since(start) < 1500*time.Millisecond {
		data.t.Errorf("before its expiry: %v", got)
	}
	other.waitForExpiry("sets/T-ttl")
	hashset := generatedID(data.want("POST hashsets?ttl=300000", "hashset sample", 200, anyBody))
	other.want("GET hashsets/"+hashset, "", 200, "hashset sample")
	other.want("GET sets/"+hashset, "", 404, anyBody)
	other.wantList("GET hashsets?prefix="+hashset, hashset+"=later")
	file := data.want("POST files?ttl=300000", "a text", 200, anyBody, "Content-Type: text/plain").body
	other.want("GET files/"+file, "", 200, "a text")
	other.wantList("GET files?prefix="+file, file+"=later")
	for _, path := range []string{"sets/" + set, "hashsets/" + hashset, "files/" + file} {
		data.want("DELETE "+path, "", 204, "")
		other.want("GET "+path, "", 404, "Nothing has this id")
		data.want("DELETE "+path, "", 204, "")
	}
}

func testListOrder(data DataClient) {
	for table, want := range map[string]string{
		"sets": "b=-1 d=-1 c=later a=later", "hashsets": "b=null d=null c=later a=later",
		"files": "a=later b=-1 c=later d=-1",
	} {
		data.want("GET "+table, "", 200, "[]")
		for _, query := range []string{"id=d", "id=a&ttl=900000", "id=b", "id=c&ttl=300000", "id=e&ttl=0"} {
			data.want("POST "+table+"?"+query, "x", 200, anyBody)
		}
		data.wantList("GET "+table, want)
		first, link := data.list("GET " + table + "?limit=3")
		next := regexp.MustCompile(`^</data/(.*)>; rel="next"$`).FindStringSubmatch(link)
		if next == nil {
			data.t.Fatalf("%s has the link %q", first, link)
		}
		rest, link := data.list("GET " + next[1])
		if ids := regexp.MustCompile(`=\S+ ?`).ReplaceAllString(first+" "+rest, ""); ids != "abcd" || link != "" {
			data.t.Errorf("the pages of %s: %s, %s, then %q", table, first, rest, link)
		}
	}
}

func testValuesKeepBytesAndTTL(data DataClient) {
	data.want("POST sets?id=element1&ttl=123000", "hello", 200, `"element1"`)
	data.wantList("GET sets?prefix=element1", "element1=later")
	for _, value := range []string{"", "\x00\xff\n", "007", strings.Repeat("v", 1<<20)} {
		data.want("POST sets/element1", value, 200, `"element1"`, "Content-Type: text/html")
		if got := data.want("GET sets/element1", "", 200, value); got.header.Get("Content-Type") != "application/octet-stream" {
			data.t.Errorf("a value has the headers %v", got.header)
		}
	}
	data.wantList("GET sets?prefix=element1", "element1=-1")
	data.want("POST sets/element1?ttl=9223372036854775807", "x", 200, anyBody)
	data.want("GET sets?prefix=element1", "", 200, `[{"id":"element1","expireAtUtcTicks":3155378975999990000}]`)
	data.want("POST sets/element1?ttl=-1", "x", 200, `"element1"`)
	data.want("GET sets/element1", "", 404, anyBody)
	if got := data.want("POST sets?id=%20", "x", 200, anyBody); len(got.body) != 34 {
		data.t.Errorf("a blank id: %v", got)
	}
}

func testCounters(data DataClient) {
	data.want("POST sets/c-12", "12", 200, anyBody)
	data.want("POST sets/c-12/decrby?by=5", "", 200, "7")
	data.want("POST sets/c-12/incrbyfloat?by=1.5", "ignored", 200, "8.5")
	data.want("GET sets/c-12", "", 200, "8.5")
	data.want("POST sets/c-12/incr", "", 409, "Value is not an integer.")
	data.want("POST sets/c-new/decrby?by=3", "", 200, "-3")
	for value, refusal := range map[string]string{
		"nope": "Value is not an integer.", " 1": "Value is not an integer.", "": "Value is not an integer.",
		"9223372036854775807": "Integer increment overflow.",
	} {
		before := data.want("POST sets/c-bad?ttl=600000", value, 200, anyBody)
		data.want("POST sets/c-bad/incr?ttl=1", "", 409, refusal)
		if after := data.want("GET sets/c-bad", "", 200, value); after.etag() != before.etag() {
			data.t.Errorf("a refused count has changed %q", value)
		}
	}
	data.want("POST sets/c-end?ttl=600000", "41", 200, anyBody)
	data.want("POST sets/c-end/incr", "", 200, "42")
	data.wantList("GET sets?prefix=c-end", "c-end=later")
	data.want("POST sets/c-end/incr?ttl=1", "", 200, "43")
	data.waitForExpiry("sets/c-end")
	data.want("POST sets/c-end/incr", "", 200, "1")
	data.wantList("GET sets?prefix=c-end", "c-end=-1")

	var results sync.Map
	var callers sync.WaitGroup
	for edge := range 2 {
		callers.Go(func() {
			for range 20 {
				got := DataClient{data.t, data.c, edge}.want("POST sets/c-both/incr", "", 200, anyBody)
				if _, twice := results.LoadOrStore(got.body, true); twice {
					data.t.Errorf("two calls made %s", got.body)
				}
			}
		})
	}
	callers.Wait()
	data.want("GET sets/c-both", "", 200, "40")
}

func testInvalidDataRequests(data DataClient) {
	long := strings.Repeat("x", 201)
	data.want("POST sets/"+long[1:], "x", 200, anyBody)
	for _, id := range []string{long, "a%2Fb", "a%20b", "%C3%A9"} {
		for _, request := range []string{
			"POST sets/%s", "POST sets?id=%s", "GET sets/%s", "DELETE sets/%s", "POST sets/%s/incr", "POST hashsets?id=%s",
			"GET hashsets/%s", "POST files?id=%s", "GET files/%s", "DELETE files/%s",
		} {
			data.want(fmt.Sprintf(request, id), "", 400, `"Invalid id."`)
		}
	}
	address := strings.TrimPrefix(data.c.URL(0), "http://")
	for target, status := range map[string]int{
		"sets/" + long + " 5": 400, "files?id=" + long + " 5000000": 400, "files?ttl=abc 5000000": 400,
		"sets/large 1048577": 413, fmt.Sprint("files ", maxFileBytes+1): 413,
	} {
		path, length, _ := strings.Cut(target, " ")
		head := fmt.Sprintf("POST /data/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %s\r\n\r\n", path, length)
		if got := rawStatus(data.t, address, head); got != status {
			data.t.Errorf("%.40s, before the body is sent: %d, want %d", target, got, status)
		}
	}
	for request, names := range map[string]string{
		"POST sets/a?ttl=abc": "ttl is", "POST sets/a?ttl=9223372036854775808": "ttl is", "POST files?ttl=1.5": "ttl is",
		"POST sets/a?ttl=%zz": "ttl is", "POST sets/a/incrby?by=x": "by is", "POST sets/a/incrby?by=1.5": "by is",
		"POST sets/a/incrbyfloat?by=1,5": "by is", "POST sets/a%20b/incrbyfloat?ttl=0": `"Missing by."`,
		"POST sets/a/decr?ttl=-5": `"Invalid ttl."`, "GET sets?limit=0": "limit is", "GET sets/a?wait=soon": "wait is",
		"POST files?id=sf-internal-x-internal": `"Invalid id."`,
	} {
		data.want(request, "", 400, names)
	}
	data.want("POST sets/a", "", 400, "If-None-Match", `If-None-Match: "*"`)
	data.want("POST sets/large", strings.Repeat("x", 1<<20+1), 413, "1048576 bytes")
	data.want("GET files/sf-internal-x-internal", "", 404, anyBody)
	data.want("DELETE files/sf-internal-x-internal", "", 404, anyBody)
	data.want("POST sets/a/multiply", "", 404, "incrbyfloat")
	for _, request := range []string{"PUT sets/a", "HEAD sets/a", "DELETE sets", "GET sets/a/incr", "POST files/a"} {
		data.want(request, "", 405, anyBody)
	}
}

func testConditionalRequests(data DataClient) {
	for _, table := range []string{"sets", "hashsets", "files"} {
		write, path := "POST "+table+"?id=guarded", table+"/guarded"
		data.want(write, "no", 412, "nothing has this id", "If-Match: *")
		first := data.want(write, "first", 200, anyBody, "If-None-Match: *").header.Get("ETag")
		if got := data.want(write, "no", 412, anyBody, "If-None-Match: *"); got.header.Get("ETag") != first {
			data.t.Errorf("%s: the 412 has the ETag %q, want %s", table, got.header.Get("ETag"), first)
		}
		data.want("GET "+path, "", 304, "", "If-None-Match: "+first)
		second := data.want(write, "second", 200, anyBody, "If-Match: "+first)
		data.want(write, "no", 412, anyBody, "If-Match: "+first)
		data.want("DELETE "+path, "", 412, anyBody, "If-Match: "+first)
		if got := data.want("GET "+path, "", 200, "second", "If-None-Match: "+first); got.etag() != second.etag() {
			data.t.Errorf("%s: the ETag %d was written, and %d is read", table, second.etag(), got.etag())
		}
		data.want("DELETE "+path, "", 204, "", "If-Match: "+second.header.Get("ETag"))
		if third := data.want(write, "third", 200, anyBody, "If-None-Match: *"); third.etag() <= second.etag() {
			data.t.Errorf("%s: the ETag %d follows %d", table, third.etag(), second.etag())
		}
	}
}

func testDataIdempotencyKeys(data DataClient) {
	other := DataClient{data.t, data.c, 1}
	for request, body := range map[string]string{
		"POST sets/once/incr": "", "POST sets": "x", "POST files": strings.Repeat("f", 300<<10),
	} {
		first := data.want(request, body, 200, anyBody, "Idempotency-Key: k")
		if again := other.want(request, body, 200, first.body, "Idempotency-Key: k"); again.etag() != first.etag() {
			data.t.Errorf("%s: the ETags %d and %d", request, first.etag(), again.etag())
		}
		data.want(request+"?ttl=5000", body, 422, "another write", "Idempotency-Key: k")
	}
	data.want("POST files", strings.Repeat("g", 300<<10), 422, "another write", "Idempotency-Key: k")
	data.want("GET sets/once", "", 200, "1")
	for range 2 { // a retry after a lost response must still get the lock
		data.want("POST sets/once-lock", "me", 200, anyBody, "Idempotency-Key: k", "If-None-Match: *")
	}
}

func testLongPolls(data DataClient) {
	other := DataClient{data.t, data.c, 1}
	// pollDuring starts a long poll, sends change once the poll has had time to begin, and checks the poll's
	// response.
	pollDuring := func(change, body string, status int, text string, headers ...string) DataResponse {
		data.t.Helper()
		changed := make(chan DataResponse, 1)
		time.AfterFunc(300*time.Millisecond, func() { changed <- data.do(change, body) })
		start := time.Now()
		other.want("GET sets/awaited?wait=60s", "", status, text, headers...)
		if took := time.Since(start); took > 20*time.Second {
			data.t.Errorf("after %s the long poll returned in %v", change, took)
		}
		return <-changed
	}
	ifNoneMatch := func(got DataResponse) string { return "If-None-Match: " + got.header.Get("ETag") }
	other.want("GET sets/awaited?wait=100ms", "", 404, anyBody)
	last := pollDuring("POST sets/awaited", "first", 200, "first")
	start := time.Now()
	other.want("GET sets/awaited?wait=400ms", "", 304, "", ifNoneMatch(last))
	if time.Since(start) < 390*time.Millisecond {
		data.t.Errorf("a wait of 400 ms took %v", time.Since(start))
	}
	// Long polls share one request to the queue, which must continue after the first poll has ended.
	var waiters sync.WaitGroup
	second, ifNoneMatchFirst := strings.Repeat("second", 100_000), ifNoneMatch(last)
	waiters.Go(func() { other.do("GET sets/awaited?wait=50ms", "", ifNoneMatchFirst) })
	for range 3 {
		waiters.Go(func() { other.want("GET sets/awaited?wait=60s", "", 200, second, ifNoneMatchFirst) })
	}
	last = pollDuring("POST sets/awaited", second, 200, second, ifNoneMatchFirst)
	waiters.Wait()
	pollDuring("DELETE sets/awaited", "", 404, anyBody, ifNoneMatch(last))
	last = data.want("POST sets/awaited?ttl=700", "short", 200, anyBody)
	pollDuring("GET sets/awaited", "", 404, anyBody, ifNoneMatch(last))
}

func testFilesKeepTypeAndName(data DataClient) {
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
		data.want("POST files?id=named", c.body, 200, "named", c.headers...)
		header := data.want("GET files/named", "", 200, c.body).header
		if header.Get("Content-Type") != c.contentType || header.Get("Content-Disposition") != c.disposition ||
			header.Get("Content-Length") != strconv.Itoa(len(c.body)) || header.Get("Content-Security-Policy") != "sandbox" {
			data.t.Errorf("%q has the headers %v", c.body, header)
		}
	}
}

func testDataIsHiddenFromExternalCallers(data DataClient) {
	data.want("POST sets/secret", "x", 200, anyBody)
	missing := data.want("GET sets/no-secret", "", 404, anyBody)
	for _, externalHeader := range []string{"X-Forwarded-For: 203.0.113.9", "Sec-Fetch-Site: cross-site"} {
		for _, request := range []string{"GET sets/secret", "DELETE sets/secret", "POST hashsets", "GET files/a%20b"} {
			data.want(request, "", 404, missing.body, externalHeader)
		}
		data.want("GET ", "", 404, anyBody, externalHeader)
	}
	data.want("GET sets/secret", "", 200, "x")
}

// testDataDocExamples runs the commands of docs/data.md in a shell. A comment after a command gives the start
// of its expected output.
func testDataDocExamples(data DataClient) {
	page, err := os.ReadFile("../docs/data.md")
	if err != nil {
		data.t.Fatal(err)
	}
	dir, report := data.t.TempDir(), strings.Repeat("%PDF\x00\n", 60_000)
	if err := os.WriteFile(filepath.Join(dir, "report.pdf"), []byte(report), 0o600); err != nil {
		data.t.Fatal(err)
	}
	script, wanted := `set -e; curl() { command curl -sS "$@"; }`, []string{}
	localize := strings.NewReplacer("\\\n", "", "http://127.0.0.1:30021", data.c.URL(0))
	for line := range strings.Lines(localize.Replace(string(page))) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			command, prints, _ := strings.Cut(command, "  # ")
			script += "\n" + command + "\nprintf '\\036'"
			wanted = append(wanted, strings.TrimSpace(prints))
		}
	}
	shell := exec.CommandContext(data.t.Context(), "bash", "-c", script)
	shell.Dir = dir
	out, err := shell.CombinedOutput()
	printed := strings.Split(string(out), "\036")
	if err != nil || len(printed) != len(wanted)+1 || len(wanted) < 15 {
		data.t.Fatalf("%d commands: %v\n%s", len(wanted), err, out)
	}
	for i, want := range wanted {
		if !strings.HasPrefix(printed[i], want) || want == "" && printed[i] != "" {
			data.t.Errorf("command %d prints %q, want %q", i+1, printed[i], want)
		}
	}
	if copied, err := os.ReadFile(filepath.Join(dir, "copy.pdf")); err != nil || string(copied) != report {
		data.t.Errorf("the copy has %d bytes of %d: %v", len(copied), len(report), err)
	}
}

func testDataCLI(data DataClient) {
	cli := NewCLI(data.t, data.c)
	content := strings.Repeat("line\n", 80_000)
	if err := os.WriteFile(filepath.Join(cli.dir, "notes.json"), []byte(content), 0o600); err != nil {
		data.t.Fatal(err)
	}
	cli.run("data put typed-1 hello --ttl 10m", 0, "")
	cli.run("data put typed-2 other --hashset", 0, "")
	cli.run("data get typed-1", 0, "hello")
	cli.run("data ls typed-", 0, "typed-1  in ")
	cli.run("data ls typed- --hashset --json", 0, `"id": "typed-2"`)
	cli.run("data put typed-3 @notes.json --file", 0, "")
	cli.run("data get typed-3", 1, "add --file")
	if got := cli.run("data get typed-3 --file", 0, "line"); got != strings.TrimSpace(content) {
		data.t.Errorf("the file has %d bytes of %d", len(got), len(content))
	}
	if header := data.want("GET files/typed-3", "", 200, content).header; header.Get("Content-Type") != "application/json" ||
		!strings.Contains(header.Get("Content-Disposition"), "notes.json") {
		data.t.Errorf("the file has the headers %v", header)
	}
	cli.run("data rm typed-3 --file", 0, "")
	cli.run("data ls typed- --file", 0, "There is none.")
	cli.run("data get a/b", 2, "is no id")
	cli.run("data put typed-4 @nowhere", 1, "nowhere")
}

func testReadsWriteNoLogEntries(data DataClient) {
	data.want("POST files?id=read", strings.Repeat("r", 300<<10), 200, anyBody)
	const reads = 30
	leader := data.c.QueueLeader(0)
	before := nodeMetric(data.t, data.c, leader, "slimfaas_raft_log_entries_total")
	for range reads {
		for _, request := range []string{"GET sets/a", "GET files/read", "GET hashsets"} {
			data.want(request, "", 200, anyBody)
		}
	}
	// Statistics and expiring values cause a few entries.
	if entries := nodeMetric(data.t, data.c, leader, "slimfaas_raft_log_entries_total") - before; entries >= reads/2 {
		data.t.Errorf("%d reads of each kind made %.0f entries", reads, entries)
	}
}
