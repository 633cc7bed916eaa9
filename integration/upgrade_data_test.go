package integration

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// TestDataOptionsWaitForTheUpgrade uses newer features of data and async calls while an old queue node is a member,
// as the leader and as a follower. Each works, works as before, or is refused, and all nodes keep the same state hash:
// `make upgrade BASE=REF`.
func TestDataOptionsWaitForTheUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	const old, window = "queue-0", "POST sets/window/incr?ttl=600000&ttlMode=create"
	upgraded, rec := filepath.Join(t.TempDir(), "upgraded"), newRecords(t)
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{
			"queue": fmt.Sprintf(`[ "$QUEUE_NAME" = %s ] && [ ! -e '%s' ] && exec '%s/queue' "$@"`, old, upgraded, base),
		},
		Functions: rec.yaml(fn{name: "work"}),
	})
	s, o := store{t, c, 0}, newOperator(t, c)
	if got := s.ask("POST sets/a", "x"); strings.Contains(got.body, "keeps no data") {
		t.Skip("the other commit keeps no data")
	}
	makeLeader := func(name string) {
		if healthy(c, 30*time.Second).GetLeader() != name {
			o.must("transfer", "--to", name)
		}
		s.mustWrite("POST sets/a", "x")
	}
	packed := gzipped(randomContent(300_000))
	putPacked := func() {
		s.want("PUT files/packed", packed, 200, "packed", "Content-Type: text/plain", "Content-Encoding: gzip")
	}
	for _, leader := range []string{old, "queue-1"} {
		makeLeader(leader)
		if leader != old {
			s.want(window, "", 503, "does not support ttlMode")
		} else if s.ask("POST sets/a/incr?ttlMode=unknown", "").status == http.StatusBadRequest {
			t.Skip("the other commit knows ttlMode")
		} else {
			s.want(window, "", 200, "1")
		}
		putPacked()
		s.wantEncoding("packed", packed, "")
		testFileRanges(s)
		testRedirectsAndAcceptedAt(life{t, c, rec, "work"}, leader)
		c.Agreed(30 * time.Second)
	}

	for range 20 { // the new leader frees several versions in one entry
		s.want("PUT files/packed", packed, 200, "packed")
	}
	s.uses(30*time.Second, 0, 2<<20)
	c.Agreed(30 * time.Second)

	if err := os.WriteFile(upgraded, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Signal(old, syscall.SIGTERM)
	s.mustWrite(window, "")
	putPacked()
	s.wantEncoding("packed", packed, "gzip")
	c.Agreed(30 * time.Second)
}

// testRedirectsAndAcceptedAt sends an async call that the function redirects with 303, which must not repeat it, and
// one that it redirects with a final slash, which must be followed.
func testRedirectsAndAcceptedAt(l life, key string) {
	before := time.Now().UnixMilli()
	id := l.accepted(l.fn, key, "&first=303&location=/work/", nil)
	after := time.Now().UnixMilli()
	l.ended(id, "Dead")
	deliveries := 0
	for _, request := range l.rec.started(l.t, l.fn) {
		if request.Header.Get("SlimFaas-Element-Id") != id {
			continue
		}
		deliveries++
		at, err := strconv.ParseInt(request.Header.Get("SlimFaas-Accepted-At"), 10, 64)
		if err != nil || at < before || at > after {
			l.t.Errorf("accepted between %d and %d, and the function was told %d: %v", before, after, at, err)
		}
	}
	if deliveries != 1 {
		l.t.Errorf("a call that got 303 was delivered %d times", deliveries)
	}
	status, header, body, err := l.c.Send(0, http.MethodPut, "/async-function/"+l.fn+"/hooks/slashed?key=slash-"+key, nil, nil)
	if err := wantStatus(status, http.StatusAccepted, body, err); err != nil {
		l.t.Fatal(err)
	}
	l.ended(header.Get("SlimFaas-Element-Id"), "Succeeded")
}
