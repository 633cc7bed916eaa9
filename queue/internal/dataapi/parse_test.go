package dataapi

import (
	"fmt"
	"mime"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestParseETags(t *testing.T) {
	t.Parallel()
	// The keys are values of a header such as If-Match. Each expectation prints three things: whether the
	// value is the wildcard *, the parsed ETags (which are numbers), and whether all ETags in the value were
	// valid.
	for line, want := range map[string]string{
		`*`: "true [] true", `"17"`: "false [17] true", `W/"17", "18"`: "false [17 18] true", `17`: "false [17] true",
		`"*"`: "false [] false", ``: "false [] false", `"abc", "4"`: "false [4] false", `"-1"`: "false [] false",
	} {
		tags, ok := parseETags([][]byte{[]byte(line)})
		if got := fmt.Sprint(tags.GetAny(), tags.GetTags(), ok); got != want {
			t.Errorf("%s is read as %s, want %s", line, got, want)
		}
	}
}

func TestFileNameAndContentDisposition(t *testing.T) {
	t.Parallel()
	for disposition, want := range map[string]string{
		``:                             "",
		`attachment; filename="a.bin"`: "a.bin",
		`attachment; filename=x.txt; filename*=UTF-8''%C3%A9t%C3%A9.txt`: "été.txt",
		`attachment; filename=my report.pdf`:                             "my report.pdf",
		`filename=été.pdf`:                                               "été.pdf",
		`attachment; filename*=UTF-8''a%0D%0AX-Evil%3A%201`:              "aX-Evil: 1",
	} {
		if got := parseFileName(disposition); got != want {
			t.Errorf("%s names %q, want %q", disposition, got, want)
		}
	}
	if got, want := contentDisposition("a.bin"), "attachment; filename=a.bin; filename*=UTF-8''a.bin"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestWriteWithoutPositiveTTLIsRefused(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]*wire.DataRequest{
		"value":              {Method: "POST", Table: wire.DataTable_DATA_TABLE_SETS, Id: []byte("a")},
		"value without ID":   {Method: "POST", Table: wire.DataTable_DATA_TABLE_SETS},
		"counter":            {Method: "POST", Table: wire.DataTable_DATA_TABLE_SETS, Id: []byte("a"), Count: "incr"},
		"hashset":            {Method: "POST", Table: wire.DataTable_DATA_TABLE_HASHSETS, Id: []byte("a")},
		"file":               {Method: "PUT", Table: wire.DataTable_DATA_TABLE_FILES, Id: []byte("a")},
		"file sent in parts": {Method: "POST", Table: wire.DataTable_DATA_TABLE_FILES, Upload: &wire.DataUpload{}},
	} {
		for query, wantRefused := range map[string]bool{
			"ttl=0": true, "ttl=-1": true, "TTL=-0": true, "ttl=+000": true, "ttl=1": false, "ttl=": false,
		} {
			request.Query = []byte(query)
			write, err := (&Service{}).newRequest(request).parseWrite(1000)
			if isRefused := err != nil; isRefused != wantRefused {
				t.Errorf("%s with %s: parseWrite() = %v, %v, want refused: %t", name, query, write, err, wantRefused)
			}
		}
	}
}

// FuzzParseWrite checks that every accepted write can be encoded, and that its file name survives a round
// trip through Content-Disposition.
func FuzzParseWrite(f *testing.F) {
	f.Add("POST", "a", "", "ttl=9223372036854775807", `"1"`, "text/plain", `attachment; filename="a b.txt"`)
	f.Add("POST", "a", "incrbyfloat", "BY=1.5&ttl=%zz", `*`, "\xff", "filename=\xff\"")
	f.Fuzz(func(t *testing.T, method, id, counterOp, query, tag, contentType, disposition string) {
		// Despite its name, the field DataRequest.Count is the name of a counter operation, such as "incr".
		// It is "" for other writes.
		r := (&Service{}).newRequest(&wire.DataRequest{
			Method:             method,
			Table:              wire.DataTable_DATA_TABLE_FILES,
			Id:                 []byte(id),
			Count:              counterOp,
			Query:              []byte(query),
			IfMatch:            [][]byte{[]byte(tag)},
			ContentType:        []byte(contentType),
			ContentDisposition: []byte(disposition),
			IdempotencyKey:     "key",
		})
		// The argument is the current time in Unix milliseconds. The write's EndUnixMs is its expiry time.
		w, err := r.parseWrite(1000)
		if err != nil {
			if _, err := r.buildResponse(err); err != nil {
				t.Fatalf("error was not converted to a response: %v", err)
			}
			return
		}
		if _, err := proto.Marshal(w); err != nil {
			t.Fatalf("Marshal(%v) failed: %v", w, err)
		}
		if !data.ValidID(w.GetId()) {
			t.Fatalf("parseWrite() accepted the ID %q, want only valid IDs", w.GetId())
		}
		if end := w.GetEndUnixMs(); end > data.MaxExpiryUnixMs || end < 0 {
			t.Fatalf("EndUnixMs of %v = %d, want 0 to %d", w, end, int64(data.MaxExpiryUnixMs))
		}
		if name := w.GetName(); name != "" {
			header := contentDisposition(name)
			if _, params, err := mime.ParseMediaType(header); err != nil || params["filename"] != name ||
				!utf8.ValidString(header) {
				t.Fatalf("contentDisposition(%q) = %q (parse error: %v), want valid UTF-8 with that file name",
					name, header, err)
			}
		}
	})
}

func TestFileIsInUseWhileReadersAreOpenOrExpected(t *testing.T) {
	t.Parallel()
	var tracker readerTracker
	now := time.Unix(1000, 0)
	checkInUse := func(scenario string, elapsed time.Duration, want bool) {
		t.Helper()
		if got := tracker.pruneAndListInUse(now.Add(elapsed))[7]; got != want {
			t.Errorf("%s: in use is %t", scenario, got)
		}
	}
	// All calls are for the same file, whose sequence number is 7. expectReader keeps the file in use for
	// readerGracePeriod, so that a reader can arrive. The boolean of endRead is whether the file was read to
	// its end; if not, the reader is expected to return.
	tracker.expectReader(7, now)
	tracker.expectReader(7, now)
	tracker.beginRead(7)
	tracker.endRead(7, true, now)
	checkInUse("the second reader has not come yet", readerGracePeriod/2, true)
	tracker.beginRead(7)
	checkInUse("a slow reader", time.Hour, true)
	tracker.endRead(7, false, now)
	checkInUse("the stream broke", readerGracePeriod/2, true)
	tracker.beginRead(7)
	tracker.endRead(7, true, now)
	checkInUse("all have read", 0, false)
	tracker.expectReader(7, now)
	checkInUse("a reader never came", readerGracePeriod, false)
	if len(tracker.bySeq) > 0 {
		t.Errorf("%d files are remembered", len(tracker.bySeq))
	}
}
