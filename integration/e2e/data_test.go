package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	storeCapacity = 16 << 20
	maxFileBytes  = 12 << 20
)

// TestData checks, on three queue nodes and two edges, the data API behaviour that our documentation promises
// and that callers of SlimFaas for .NET rely on.
func TestData(t *testing.T) {
	parallelAfterSharedCluster(t)
	records := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		Functions: records.FunctionsYAML(harness.Function{Name: "fibonacci1"}),
		Env: []string{
			fmt.Sprint("QUEUE_STORE_BYTES=", storeCapacity), fmt.Sprint("EDGE_MAX_BODY_BYTES=", maxFileBytes),
			"EDGE_TRUSTED_PROXIES=127.0.0.1/32",
		},
	})
	t.Run("list order", func(t *testing.T) { testListOrder(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0}) })
	// On a busy machine, a write of 1 MiB can time out, together with all other writes of its batch.
	t.Run("values", func(t *testing.T) { testValuesKeepBytesAndTTL(harness.DataClient{T: t, Cluster: c.With(t)}) })
	t.Run("parallel", func(t *testing.T) {
		for name, subtest := range map[string]func(harness.DataClient){
			".NET tour script": testDotNetTourScript, "counters": testCounters,
			"invalid requests": testInvalidDataRequests, "conditions": testConditionalRequests,
			"idempotency keys": testDataIdempotencyKeys, "long polls": testLongPolls,
			"small files": testFilesKeepTypeAndName, "external callers": testDataIsHiddenFromExternalCallers,
			"CLI": testDataCLI,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				subtest(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
			})
		}
	})
	t.Run("large files", func(t *testing.T) { testLargeFiles(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0}) })
	t.Run("store capacity", func(t *testing.T) {
		testStoreCapacity(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	t.Run("reads write nothing", func(t *testing.T) {
		testReadsWriteNoLogEntries(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	c.WaitForAgreement(20 * time.Second)
}

// testDotNetTourScript sends the requests of the tour script of SlimFaas for .NET. It writes through one edge
// and reads through the other.
func testDotNetTourScript(data harness.DataClient) {
	otherEdge := harness.DataClient{T: data.T, Cluster: data.Cluster, Edge: 1}
	generatedID := func(got harness.DataResponse) string {
		var id string
		if err := json.Unmarshal([]byte(got.Body), &id); err != nil || !regexp.MustCompile(`^[0-9a-f]{32}$`).MatchString(id) {
			data.T.Errorf("no id in JSON: %v", got)
		}
		return id
	}
	setID := generatedID(data.Expect("POST sets?ttl=300000", "tour value", 200, harness.AnyBody))
	otherEdge.Expect("GET sets/"+setID, "", 200, "tour value")
	data.Expect("POST sets/T-value", "ready", 200, `"T-value"`)
	otherEdge.Expect("GET sets", "", 200, harness.AnyBody)
	for _, step := range [][2]string{{"incr", "1"}, {"incrby?by=10", "11"}, {"decr", "10"}, {"decrby?by=2", "8"}} {
		data.Expect("POST sets/T-count/"+step[0], "", 200, step[1])
	}
	data.Expect("POST sets/T-decimal/incrbyfloat?by=1.25", "", 200, "1.25")
	data.Expect("POST sets/T-value/incr", "", 409, `"title":"Key/value command failed"`)
	data.Expect("POST sets/T-count/incrby", "", 400, `"Missing by."`)
	data.Expect("POST sets/T-count/incr?ttl=0", "", 400, `"Invalid ttl."`)
	start := time.Now()
	data.Expect("POST sets/T-ttl?ttl=1500", "short", 200, `"T-ttl"`)
	if got := otherEdge.Do("GET sets/T-ttl", ""); got.Body != "short" && time.Since(start) < 1500*time.Millisecond {
		data.T.Errorf("before its expiry: %v", got)
	}
	otherEdge.WaitForExpiry("sets/T-ttl")
	hashsetID := generatedID(data.Expect("POST hashsets?ttl=300000", "hashset sample", 200, harness.AnyBody))
	otherEdge.Expect("GET hashsets/"+hashsetID, "", 200, "hashset sample")
	otherEdge.Expect("GET sets/"+hashsetID, "", 404, harness.AnyBody)
	otherEdge.ExpectList("GET hashsets?prefix="+hashsetID, hashsetID+"=later")
	fileID := data.Expect("POST files?ttl=300000", "a text", 200, harness.AnyBody, "Content-Type: text/plain").Body
	otherEdge.Expect("GET files/"+fileID, "", 200, "a text")
	otherEdge.ExpectList("GET files?prefix="+fileID, fileID+"=later")
	for _, path := range []string{"sets/" + setID, "hashsets/" + hashsetID, "files/" + fileID} {
		data.Expect("DELETE "+path, "", 204, "")
		otherEdge.Expect("GET "+path, "", 404, "This ID does not exist")
		data.Expect("DELETE "+path, "", 204, "")
	}
}

func testListOrder(data harness.DataClient) {
	for collection, want := range map[string]string{
		"sets": "b=-1 d=-1 c=later a=later", "hashsets": "b=null d=null c=later a=later",
		"files": "a=later b=-1 c=later d=-1",
	} {
		data.Expect("GET "+collection, "", 200, "[]")
		for _, query := range []string{"id=d", "id=a&ttl=900000", "id=b", "id=c&ttl=300000"} {
			data.Expect("POST "+collection+"?"+query, "x", 200, harness.AnyBody)
		}
		data.ExpectList("GET "+collection, want)
		firstPage, link := data.List("GET " + collection + "?limit=3")
		next := regexp.MustCompile(`^</data/(.*)>; rel="next"$`).FindStringSubmatch(link)
		if next == nil {
			data.T.Fatalf("%s has the link %q", firstPage, link)
		}
		secondPage, link := data.List("GET " + next[1])
		if ids := regexp.MustCompile(`=\S+ ?`).ReplaceAllString(firstPage+" "+secondPage, ""); ids != "abcd" || link != "" {
			data.T.Errorf("the pages of %s: %s, %s, then %q", collection, firstPage, secondPage, link)
		}
	}
}

func testValuesKeepBytesAndTTL(data harness.DataClient) {
	data.Expect("POST sets?id=element1&ttl=123000", "hello", 200, `"element1"`)
	data.ExpectList("GET sets?prefix=element1", "element1=later")
	for _, value := range []string{"", "\x00\xff\n", "007", strings.Repeat("v", 1<<20)} {
		data.Expect("POST sets/element1", value, 200, `"element1"`, "Content-Type: text/html")
		if got := data.Expect("GET sets/element1",
			"", 200, value); got.Header.Get("Content-Type") != "application/octet-stream" {
			data.T.Errorf("a value has the headers %v", got.Header)
		}
	}
	data.ExpectList("GET sets?prefix=element1", "element1=-1")
	data.Expect("POST sets/element1?ttl=9223372036854775807", "x", 200, harness.AnyBody)
	data.Expect("GET sets?prefix=element1", "", 200, `[{"id":"element1","expireAtUtcTicks":3155378975999990000}]`)
	data.Expect("POST sets/element1?ttl=-1", "y", 400, harness.AnyBody)
	data.Expect("GET sets/element1", "", 200, "x")
	if got := data.Expect("POST sets?id=%20", "x", 200, harness.AnyBody); len(got.Body) != 34 {
		data.T.Errorf("a blank id: %v", got)
	}
}

func testCounters(data harness.DataClient) {
	data.Expect("POST sets/c-12", "12", 200, harness.AnyBody)
	data.Expect("POST sets/c-12/decrby?by=5", "", 200, "7")
	data.Expect("POST sets/c-12/incrbyfloat?by=1.5", "ignored", 200, "8.5")
	data.Expect("GET sets/c-12", "", 200, "8.5")
	data.Expect("POST sets/c-12/incr", "", 409, "Value is not an integer.")
	data.Expect("POST sets/c-new/decrby?by=3", "", 200, "-3")
	for value, wantError := range map[string]string{
		"nope": "Value is not an integer.", " 1": "Value is not an integer.", "": "Value is not an integer.",
		"9223372036854775807": "Integer increment overflow.",
	} {
		before := data.Expect("POST sets/c-bad?ttl=600000", value, 200, harness.AnyBody)
		data.Expect("POST sets/c-bad/incr?ttl=1", "", 409, wantError)
		if after := data.Expect("GET sets/c-bad", "", 200, value); after.ETag() != before.ETag() {
			data.T.Errorf("a refused count has changed %q", value)
		}
	}
	data.Expect("POST sets/c-end?ttl=600000", "41", 200, harness.AnyBody)
	data.Expect("POST sets/c-end/incr", "", 200, "42")
	data.ExpectList("GET sets?prefix=c-end", "c-end=later")
	data.Expect("POST sets/c-end/incr?ttl=1", "", 200, "43")
	data.WaitForExpiry("sets/c-end")
	data.Expect("POST sets/c-end/incr", "", 200, "1")
	data.ExpectList("GET sets?prefix=c-end", "c-end=-1")

	var results sync.Map
	var callers sync.WaitGroup
	for edge := range 2 {
		callers.Go(func() {
			for range 20 {
				got := harness.DataClient{T: data.T, Cluster: data.Cluster, Edge: edge}.Expect("POST sets/c-both/incr",
					"", 200, harness.AnyBody)
				if _, isDuplicate := results.LoadOrStore(got.Body, true); isDuplicate {
					data.T.Errorf("two calls made %s", got.Body)
				}
			}
		})
	}
	callers.Wait()
	data.Expect("GET sets/c-both", "", 200, "40")
}

func testInvalidDataRequests(data harness.DataClient) {
	tooLongID := strings.Repeat("x", 201)
	data.Expect("POST sets/"+tooLongID[1:], "x", 200, harness.AnyBody)
	for _, id := range []string{tooLongID, "a%2Fb", "a%20b", "%C3%A9"} {
		for _, request := range []string{
			"POST sets/%s", "POST sets?id=%s", "GET sets/%s", "DELETE sets/%s", "POST sets/%s/incr", "POST hashsets?id=%s",
			"GET hashsets/%s", "POST files?id=%s", "GET files/%s", "DELETE files/%s",
		} {
			data.Expect(fmt.Sprintf(request, id), "", 400, `"Invalid id."`)
		}
	}
	address := strings.TrimPrefix(data.Cluster.URL(0), "http://")
	for pathAndLength, status := range map[string]int{
		"sets/" + tooLongID + " 5": 400, "files?id=" + tooLongID + " 5000000": 400, "files?ttl=abc 5000000": 400,
		"sets/large 1048577": 413, fmt.Sprint("files ", maxFileBytes+1): 413,
	} {
		path, length, _ := strings.Cut(pathAndLength, " ")
		requestHeader := fmt.Sprintf("POST /data/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %s\r\n\r\n", path, length)
		if got := harness.SendRawRequest(data.T, address, requestHeader); got != status {
			data.T.Errorf("%.40s, before the body is sent: %d, want %d", pathAndLength, got, status)
		}
	}
	for request, wantError := range map[string]string{
		"POST sets/a?ttl=abc": "ttl parameter must", "POST sets/a?ttl=9223372036854775808": "ttl parameter must", "POST files?ttl=1.5": "ttl parameter must",
		"POST sets/a?ttl=%zz": "ttl parameter must", "POST sets/a/incrby?by=x": "by parameter must", "POST sets/a/incrby?by=1.5": "by parameter must",
		"POST sets/a/incrbyfloat?by=1,5": "by parameter must", "POST sets/a%20b/incrbyfloat?ttl=0": `"Missing by."`,
		"POST sets/a/decr?ttl=-5": `"Invalid ttl."`, "GET sets?limit=0": "limit parameter must", "GET sets/a?wait=soon": "wait parameter must",
		"POST files?id=sf-internal-x-internal": `"Invalid id."`,
	} {
		data.Expect(request, "", 400, wantError)
	}
	data.Expect("POST sets/a", "", 400, "If-None-Match", `If-None-Match: "*"`)
	data.Expect("POST sets/large", strings.Repeat("x", 1<<20+1), 413, "1048576 bytes")
	data.Expect("GET files/sf-internal-x-internal", "", 404, harness.AnyBody)
	data.Expect("DELETE files/sf-internal-x-internal", "", 404, harness.AnyBody)
	data.Expect("POST sets/a/multiply", "", 404, "incrbyfloat")
	for _, request := range []string{"PUT sets/a", "HEAD sets/a", "DELETE sets", "GET sets/a/incr", "POST files/a"} {
		data.Expect(request, "", 405, harness.AnyBody)
	}
}

func testConditionalRequests(data harness.DataClient) {
	for _, collection := range []string{"sets", "hashsets", "files"} {
		write, path := "POST "+collection+"?id=guarded", collection+"/guarded"
		data.Expect(write, "no", 412, "this ID does not exist", "If-Match: *")
		firstETag := data.Expect(write, "first", 200, harness.AnyBody, "If-None-Match: *").Header.Get("ETag")
		if got := data.Expect(write, "no", 412, harness.AnyBody, "If-None-Match: *"); got.Header.Get("ETag") != firstETag {
			data.T.Errorf("%s: the 412 has the ETag %q, want %s", collection, got.Header.Get("ETag"), firstETag)
		}
		data.Expect("GET "+path, "", 304, "", "If-None-Match: "+firstETag)
		secondWrite := data.Expect(write, "second", 200, harness.AnyBody, "If-Match: "+firstETag)
		data.Expect(write, "no", 412, harness.AnyBody, "If-Match: "+firstETag)
		data.Expect("DELETE "+path, "", 412, harness.AnyBody, "If-Match: "+firstETag)
		if got := data.Expect("GET "+path, "", 200, "second", "If-None-Match: "+firstETag); got.ETag() != secondWrite.ETag() {
			data.T.Errorf("%s: the ETag %d was written, and %d is read", collection, secondWrite.ETag(), got.ETag())
		}
		data.Expect("DELETE "+path, "", 204, "", "If-Match: "+secondWrite.Header.Get("ETag"))
		if thirdWrite := data.Expect(write, "third", 200, harness.AnyBody,
			"If-None-Match: *"); thirdWrite.ETag() <= secondWrite.ETag() {
			data.T.Errorf("%s: the ETag %d follows %d", collection, thirdWrite.ETag(), secondWrite.ETag())
		}
	}
}

func testDataIdempotencyKeys(data harness.DataClient) {
	otherEdge := harness.DataClient{T: data.T, Cluster: data.Cluster, Edge: 1}
	for request, body := range map[string]string{
		"POST sets/once/incr": "", "POST sets": "x", "POST files": strings.Repeat("f", 300<<10),
	} {
		first := data.Expect(request, body, 200, harness.AnyBody, "Idempotency-Key: k")
		if got := first.Header.Get("Warning"); got != "" {
			data.T.Errorf("%s with a key has the warning %q, want none", request, got)
		}
		if repeated := otherEdge.Expect(request, body, 200, first.Body,
			"Idempotency-Key: k"); repeated.ETag() != first.ETag() {
			data.T.Errorf("%s: the ETags %d and %d", request, first.ETag(), repeated.ETag())
		}
		data.Expect(request+"?ttl=5000", body, 422, "a different write", "Idempotency-Key: k")
	}
	data.Expect("POST files", strings.Repeat("g", 300<<10), 422, "a different write", "Idempotency-Key: k")
	data.Expect("GET sets/once", "", 200, "1")
	for range 2 { // a retry after a lost response must still get the lock
		data.Expect("POST sets/once-lock", "me", 200, harness.AnyBody, "Idempotency-Key: k", "If-None-Match: *")
	}
}

func testLongPolls(data harness.DataClient) {
	otherEdge := harness.DataClient{T: data.T, Cluster: data.Cluster, Edge: 1}
	// pollDuring starts a long poll, sends changeRequest once the poll has had time to begin, and checks the
	// poll's response. It returns the response to changeRequest.
	pollDuring := func(
		changeRequest, body string, wantStatus int, wantBody string, headers ...string,
	) harness.DataResponse {
		data.T.Helper()
		changeResponse := make(chan harness.DataResponse, 1)
		time.AfterFunc(300*time.Millisecond, func() { changeResponse <- data.DoUntilKnown(changeRequest, body) })
		start := time.Now()
		otherEdge.Expect("GET sets/awaited?wait=60s", "", wantStatus, wantBody, headers...)
		checkLongPoll(data.T, "the long poll during "+changeRequest, time.Since(start), 20*time.Second)
		return <-changeResponse
	}
	ifNoneMatch := func(got harness.DataResponse) string { return "If-None-Match: " + got.Header.Get("ETag") }
	otherEdge.Expect("GET sets/awaited?wait=100ms", "", 404, harness.AnyBody)
	lastWrite := pollDuring("POST sets/awaited", "first", 200, "first")
	start := time.Now()
	otherEdge.Expect("GET sets/awaited?wait=400ms", "", 304, "", ifNoneMatch(lastWrite))
	if time.Since(start) < 390*time.Millisecond {
		data.T.Errorf("a wait of 400 ms took %v", time.Since(start))
	}
	// Long polls share one request to the queue, which must continue after the first poll has ended.
	var waiters sync.WaitGroup
	secondValue, ifNoneMatchFirst := strings.Repeat("second", 100_000), ifNoneMatch(lastWrite)
	waiters.Go(func() { otherEdge.Do("GET sets/awaited?wait=50ms", "", ifNoneMatchFirst) })
	for range 3 {
		waiters.Go(func() { otherEdge.Expect("GET sets/awaited?wait=60s", "", 200, secondValue, ifNoneMatchFirst) })
	}
	lastWrite = pollDuring("POST sets/awaited", secondValue, 200, secondValue, ifNoneMatchFirst)
	waiters.Wait()
	pollDuring("DELETE sets/awaited", "", 404, harness.AnyBody, ifNoneMatch(lastWrite))
	lastWrite = data.Expect("POST sets/awaited?ttl=700", "short", 200, harness.AnyBody)
	pollDuring("GET sets/awaited", "", 404, harness.AnyBody, ifNoneMatch(lastWrite))
}

func testFilesKeepTypeAndName(data harness.DataClient) {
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
		data.Expect("POST files?id=named", c.body, 200, "named", c.headers...)
		header := data.Expect("GET files/named", "", 200, c.body).Header
		if header.Get("Content-Type") != c.contentType || header.Get("Content-Disposition") != c.disposition ||
			header.Get("Content-Length") != strconv.Itoa(len(c.body)) || header.Get("Content-Security-Policy") != "sandbox" {
			data.T.Errorf("%q has the headers %v", c.body, header)
		}
	}
}

func testDataIsHiddenFromExternalCallers(data harness.DataClient) {
	data.Expect("POST sets/secret", "x", 200, harness.AnyBody)
	for _, externalHeader := range []string{"X-Forwarded-For: 203.0.113.9", "Sec-Fetch-Site: cross-site"} {
		notFoundResponse := data.Expect("GET sets/no-secret", "", 404, harness.AnyBody, externalHeader)
		for _, request := range []string{"GET sets/secret", "DELETE sets/secret", "POST hashsets", "GET files/a%20b"} {
			data.Expect(request, "", 404, notFoundResponse.Body, externalHeader)
		}
		data.Expect("GET ", "", 404, harness.AnyBody, externalHeader)
	}
	data.Expect("GET sets/secret", "", 200, "x")
}

func testDataCLI(data harness.DataClient) {
	cli := harness.NewCLI(data.T, data.Cluster)
	content := strings.Repeat("line\n", 80_000)
	if err := os.WriteFile(filepath.Join(cli.Dir, "notes.json"), []byte(content), 0o600); err != nil {
		data.T.Fatal(err)
	}
	cli.Run("data put typed-1 hello --ttl 10m", 0, "")
	cli.Run("data put typed-2 other --hashset", 0, "")
	cli.Run("data get typed-1", 0, "hello")
	cli.Run("data ls typed-", 0, "typed-1  in ")
	cli.Run("data ls typed- --hashset --json", 0, `"id": "typed-2"`)
	cli.Run("data put typed-3 @notes.json --file", 0, "")
	cli.Run("data get typed-3", 1, "add --file")
	if got := cli.Run("data get typed-3 --file", 0, "line"); got != strings.TrimSpace(content) {
		data.T.Errorf("the file has %d bytes of %d", len(got), len(content))
	}
	if header := data.Expect("GET files/typed-3",
		"", 200, content).Header; header.Get("Content-Type") != "application/json" ||
		!strings.Contains(header.Get("Content-Disposition"), "notes.json") {
		data.T.Errorf("the file has the headers %v", header)
	}
	cli.Run("data ls typed-1", 0, "  5 B\n")
	data.Expect("GET files?details=true&prefix=typed-3", "", 200, fmt.Sprintf(
		`[{"id":"typed-3","expireAtUtcTicks":-1,"size":%d,"contentType":"application/json","fileName":"notes.json"}]`,
		len(content)))
	data.Expect("GET files?details=maybe", "", 400, harness.AnyBody)
	cli.Run("data rm typed-3 --file", 0, "")
	cli.Run("data ls typed- --file", 0, "No items found.")
	cli.Run("data get a/b", 2, "invalid ID")
	cli.Run("data put typed-4 @nowhere", 1, "nowhere")
}

// testReadsWriteNoLogEntries checks that reads are served without appending to the Raft log.
func testReadsWriteNoLogEntries(data harness.DataClient) {
	data.Expect("POST files?id=read", strings.Repeat("r", 300<<10), 200, harness.AnyBody)
	const readCount = 30
	leader := data.Cluster.QueueLeader(0)
	entriesBefore := harness.QueueNodeMetric(data.T, data.Cluster, leader, "slimfaas_raft_log_entries_total")
	for range readCount {
		for _, request := range []string{"GET sets/a", "GET files/read", "GET hashsets"} {
			data.Expect(request, "", 200, harness.AnyBody)
		}
	}
	// Statistics and expiring values cause a few entries.
	if entries := harness.QueueNodeMetric(data.T, data.Cluster, leader,
		"slimfaas_raft_log_entries_total") - entriesBefore; entries >= readCount/2 {
		data.T.Errorf("%d reads of each kind made %.0f entries", readCount, entries)
	}
}

// An edge waits 2 s for the queue to confirm a write without a key. The harness then does what the manual says.
func TestDataWritesSurviveAStalledQueue(t *testing.T) {
	if testkit.EnforcesLimits() {
		t.Skip("with time limits, the client repeats no write")
	}
	parallelAfterSharedCluster(t)
	c := cluster.Start(t, cluster.Options{Queues: 1})
	data := harness.DataClient{T: t, Cluster: c}
	data.WriteWithRetry("POST sets/value", "old")
	file := harness.RandomBody{Key: "file", Size: 1000, Seed: 1}
	var writers sync.WaitGroup
	defer writers.Wait()
	c.Signal("queue-0", syscall.SIGSTOP)
	resume := sync.OnceFunc(func() { c.Signal("queue-0", syscall.SIGCONT) })
	defer resume()
	writers.Go(func() { data.Expect("POST sets/value", "new", 200, `"value"`) })
	writers.Go(func() { data.MustPutFile(file, file.Size, "") })
	c.Eventually(testkit.Deadline, "the edge gives up on a write", func() error {
		if !strings.Contains(c.Log("edge-0"), "writing data: submitted to the queue, outcome unknown") {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	resume()
	writers.Wait()
	data.Expect("GET sets/value", "", 200, "new")
	data.ExpectFile(file, nil)
}
