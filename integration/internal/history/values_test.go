package history

import (
	"testing"
	"time"
)

// In each case, the requests do not overlap in time. A request without a Status has an unknown outcome.
func TestValuesChecksLinearizability(t *testing.T) {
	t.Parallel()
	put := Access{Verb: Put, Value: "5", Status: 200, ETag: 3}
	get := func(value string, etag uint64) Access {
		return Access{Verb: Get, Value: value, Status: 200, ETag: etag}
	}
	swap := func(ifMatch uint64, status int, etag uint64) Access {
		return Access{Verb: Swap, Value: "9", IfMatch: ifMatch, Status: status, ETag: etag}
	}
	for name, c := range map[string]struct {
		history        []Access
		isLinearizable bool
	}{
		"increment":                   {[]Access{put, {Verb: Count, Value: "6", Status: 200, ETag: 4}, get("6", 4)}, true},
		"increment applied twice":     {[]Access{put, {Verb: Count, Value: "7", Status: 200, ETag: 4}}, false},
		"stale read":                  {[]Access{put, swap(3, 200, 8), get("5", 3)}, false},
		"a lost write":                {[]Access{put, {Verb: Get, Status: 404}}, false},
		"swap with a wrong ETag":      {[]Access{put, swap(2, 200, 8)}, false},
		"a swap that is refused":      {[]Access{put, swap(2, 412, 3), get("5", 3)}, true},
		"412 despite a matching ETag": {[]Access{put, swap(3, 412, 3)}, false},
		"an ETag that shrinks":        {[]Access{put, {Verb: Delete, Status: 204, ETag: 2}}, false},
		"unknown write applied late":  {[]Access{put, {Verb: Count}, get("5", 3), get("6", 7), get("6", 7)}, true},
		"unknown write applied twice": {[]Access{put, {Verb: Count}, get("7", 7)}, false},
	} {
		v := NewValues()
		for i, a := range c.history {
			v.Add("id", a, time.Now())
			if op := &v.opsByID["id"][i]; a.Status != 0 {
				op.Call, op.Return = int64(2*i), int64(2*i+1)
			} else {
				op.Call = int64(2 * i)
			}
		}
		if err := v.Linearizable(); (err == nil) != c.isLinearizable {
			t.Errorf("%s: Linearizable() = %v, want linearizable: %t", name, err, c.isLinearizable)
		}
	}
}
