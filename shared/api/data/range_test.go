package data

import (
	"net/http"
	"testing"
)

func TestSelectRange(t *testing.T) {
	wholeFile := Range{0, 100}
	for _, c := range []struct {
		value, ifRange string
		want           Range
		status         int
	}{
		{"bytes=0-0", "", Range{0, 1}, 206},
		{"Bytes=10-19", `"7"`, Range{10, 10}, 206},
		{"bytes=99-", "", Range{99, 1}, 206},
		{"bytes=90-99999999999999999999999", "", Range{90, 10}, 206},
		{"bytes=-10", "", Range{90, 10}, 206},
		{"bytes=-500", "", wholeFile, 206},
		{"bytes=100-", "", Range{}, 416},
		{"bytes=100-200", "", Range{}, 416},
		{"bytes=-0", "", Range{}, 416},
		{"bytes=10-", `"6"`, wholeFile, 200},
		{"bytes=10-", `W/"7"`, wholeFile, 200},
		{"bytes=100-", "Sat, 01 Jan 2000 00:00:00 GMT", wholeFile, 200},
		{"bytes=0-1,5-6", "", wholeFile, 200},
		{"bytes=0-,5-", "", wholeFile, 200},
		{"bytes=5-4", "", wholeFile, 200},
		{"bytes=5", "", wholeFile, 200},
		{"bytes=-", "", wholeFile, 200},
		{"bytes=+1-2", "", wholeFile, 200},
		{"lines=1-2", "", wholeFile, 200},
	} {
		header := http.Header{"Range": {c.value}}
		if c.ifRange != "" {
			header.Set("If-Range", c.ifRange)
		}
		got, status := SelectRange(header, `"7"`, 100)
		if got != c.want {
			t.Errorf("range of SelectRange(%v) = %+v, want %+v", header, got, c.want)
		}
		if status != c.status {
			t.Errorf("status of SelectRange(%v) = %d, want %d", header, status, c.status)
		}
	}
}

func FuzzSelectRange(f *testing.F) {
	f.Add("bytes=1-5", uint64(3))
	f.Add("bytes=-18446744073709551616", uint64(0))
	f.Fuzz(func(t *testing.T, value string, size uint64) {
		got, status := SelectRange(http.Header{"Range": {value}}, "", size)
		if got.Offset > size || got.Length > size-got.Offset || status == http.StatusPartialContent && got.Length == 0 {
			t.Errorf("%q of %d bytes: %+v, %d", value, size, got, status)
		}
	})
}
