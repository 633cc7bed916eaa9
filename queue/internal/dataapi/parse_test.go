package dataapi

import (
	"fmt"
	"mime"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestTags(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		`*`: "true [] true", `"17"`: "false [17] true", `W/"17", "18"`: "false [17 18] true", `17`: "false [17] true",
		`"*"`: "false [] false", ``: "false [] false", `"abc", "4"`: "false [4] false", `"-1"`: "false [] false",
	} {
		tags, ok := parseTags([][]byte{[]byte(line)})
		if got := fmt.Sprint(tags.GetAny(), tags.GetTags(), ok); got != want {
			t.Errorf("%s is read as %s, want %s", line, got, want)
		}
	}
}

func TestNamesOfFiles(t *testing.T) {
	t.Parallel()
	for disposition, want := range map[string]string{
		``:                             "",
		`attachment; filename="a.bin"`: "a.bin",
		`attachment; filename=x.txt; filename*=UTF-8''%C3%A9t%C3%A9.txt`: "été.txt",
		`attachment; filename=my report.pdf`:                             "my report.pdf",
		`filename=été.pdf`:                                               "été.pdf",
		`attachment; filename*=UTF-8''a%0D%0AX-Evil%3A%201`:              "aX-Evil: 1",
	} {
		if got := fileName(disposition); got != want {
			t.Errorf("%s names %q, want %q", disposition, got, want)
		}
	}
	if got, want := attachment("a.bin"), "attachment; filename=a.bin; filename*=UTF-8''a.bin"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Whatever a caller sends, a write that is taken can be encoded, and the name of its file comes back as it was read.
func FuzzWrites(f *testing.F) {
	f.Add("POST", "a", "", "ttl=9223372036854775807", `"1"`, "text/plain", `attachment; filename="a b.txt"`)
	f.Add("POST", "a", "incrbyfloat", "BY=1.5&ttl=%zz", `*`, "\xff", "filename=\xff\"")
	f.Fuzz(func(t *testing.T, method, id, count, query, tag, contentType, disposition string) {
		r := (&Service{}).request(&wire.DataRequest{
			Method: method, Table: wire.DataTable_DATA_TABLE_FILES, Id: []byte(id), Count: count, Query: []byte(query),
			IfMatch: [][]byte{[]byte(tag)}, ContentType: []byte(contentType), ContentDisposition: []byte(disposition),
			IdempotencyKey: "key",
		})
		w, err := r.parseWrite(1000)
		if err != nil {
			if _, err := r.response(err); err != nil {
				t.Fatalf("no answer: %v", err)
			}
			return
		}
		if _, err := proto.Marshal(w); err != nil || !data.ValidID(w.GetId()) || w.GetEndUnixMs() > data.LastEnd ||
			w.GetEndUnixMs() < 0 {
			t.Fatalf("%v: %v", w, err)
		}
		if name := w.GetName(); name != "" {
			header := attachment(name)
			if _, back, err := mime.ParseMediaType(header); err != nil || back["filename"] != name || !utf8.ValidString(header) {
				t.Fatalf("%q comes back as %s: %v", name, header, err)
			}
		}
	})
}

func TestPartsStayWhileSomebodyReadsOrMayCome(t *testing.T) {
	t.Parallel()
	var r readers
	now := time.Unix(1000, 0)
	busy := func(what string, after time.Duration, want bool) {
		t.Helper()
		if got := r.busy(now.Add(after))[7]; got != want {
			t.Errorf("%s: busy is %t", what, got)
		}
	}
	r.expect(7, now)
	r.expect(7, now)
	r.begin(7)
	r.end(7, true, now)
	busy("the second reader has not come yet", readerComes/2, true)
	r.begin(7)
	busy("a slow reader", time.Hour, true)
	r.end(7, false, now)
	busy("the stream broke", readerComes/2, true)
	r.begin(7)
	r.end(7, true, now)
	busy("all have read", 0, false)
	r.expect(7, now)
	busy("a reader never came", readerComes, false)
	if len(r.by) > 0 {
		t.Errorf("%d files are remembered", len(r.by))
	}
}
