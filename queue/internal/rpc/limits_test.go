package rpc

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The byte quota of a function, and of all anonymous callers together, is a percentage of the free disk space
// plus the space that calls already use.
func TestByteQuotaLimitsFunctionsAndAnonymousCallers(t *testing.T) {
	t.Parallel()
	const freeBytes = 1000 // bytes, with nothing in the queue
	m := fsm.New()
	index, held := uint64(0), int64(0)
	tryAccept := func(function string, outside bool, size int) (reason wire.Reason, detail string) {
		c := raftcmd.Accept{
			ID: raftcmd.ID{byte(index + 1)}, Function: function, Payload: make([]byte, size), External: outside,
		}
		a := admission{
			machine: m, config: &Config{SharePercent: 50}, total: m.TotalUsage(), outside: m.ExternalUsage(),
			added: map[string]fsm.Usage{},
		}
		a.quota = a.computeQuota(freeBytes - held)
		passedFastCheck := a.fitsEveryLimit([]raftcmd.Command{c})
		reason, detail = a.checkCommand(c)
		if detail != "" {
			if passedFastCheck {
				t.Errorf("%d bytes of %s passed fitsEveryLimit but were refused", size, function)
			}
			return reason, detail
		}
		index++
		held += int64(size)
		m.Apply(index, raftcmd.Batch{Commands: []raftcmd.Command{c}})
		return 0, ""
	}
	for _, x := range []struct {
		function string
		outside  bool
		size     int
		refused  wire.Reason
	}{
		{"video", true, 400, 0},
		{"video", true, 51, wire.Reason_REASON_FUNCTION}, // anonymous callers cannot use the last tenth
		{"video", true, 50, 0},
		{"other", true, 51, wire.Reason_REASON_OUTSIDE}, // they share one quota over all functions
		{"other", true, 50, 0},
		{"video", false, 51, wire.Reason_REASON_FUNCTION},
		{"video", false, 50, 0},
		{"shop", false, 400, 0},
	} {
		if reason, detail := tryAccept(x.function, x.outside, x.size); reason != x.refused ||
			(detail != "") != (reason != 0) || detail != "" && !strings.Contains(detail, "bytes") {
			t.Errorf("%d bytes of %s, outside %v: %v %q, want %v", x.size, x.function, x.outside, reason, detail, x.refused)
		}
	}
	// An uploaded body counts too, and so do earlier accepts of the same batch.
	a := admission{
		machine: m, config: &Config{SharePercent: 50}, total: m.TotalUsage(), added: map[string]fsm.Usage{},
		quota: fsm.Usage{Bytes: 500},
	}
	large := raftcmd.Accept{Function: "new", Body: raftcmd.Body{Parts: 1, Size: 300}}
	if _, detail := a.checkCommand(large); detail != "" {
		t.Error(detail)
	}
	if _, detail := a.checkCommand(large); detail == "" {
		t.Error("one batch exceeded the quota")
	}
}

// A call of a few bytes can have a response of 1 MiB, which its caller can ask to keep for a week.
func TestKeptResultsUseAtMostHalfOfQuota(t *testing.T) {
	t.Parallel()
	const freeBytes = 1000 // bytes, with nothing in the queue
	m := fsm.New()
	index, held := uint64(0), int64(0)
	m.Apply(1, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "edge"}}})
	tryKeepResult := func(function string, outside bool, size int) string {
		id := raftcmd.ID{byte(index + 1)}
		index += 3
		m.Apply(index, raftcmd.Batch{Commands: []raftcmd.Command{
			raftcmd.Accept{
				ID: id, Function: function, External: outside, AcceptOptions: raftcmd.AcceptOptions{KeepResultMs: 1000},
			},
			raftcmd.Grant{ID: id, Session: 1},
		}})
		call, _ := m.Call(id)
		if detail := CheckResultQuota(m, 50, freeBytes-held, call, uint64(size)); detail != "" {
			return detail
		}
		held += int64(size)
		m.Apply(index+1, raftcmd.Batch{Commands: []raftcmd.Command{
			raftcmd.Finish{ID: id, Fence: call.Fence, Outcome: raftcmd.OutcomeSucceeded, Response: make([]byte, size)},
		}})
		return ""
	}
	for _, x := range []struct {
		function string
		outside  bool
		size     int
		detail   string
	}{
		{"video", true, 226, "the kept results of video"}, // anonymous callers cannot use the last tenth
		{"video", true, 225, ""},
		{"other", true, 26, "callers from outside"},
		{"other", true, 25, ""},
		{"video", false, 26, "the kept results of video"},
		{"video", false, 25, ""},
		{"shop", false, 250, ""},
	} {
		if detail := tryKeepResult(x.function, x.outside, x.size); (detail == "") != (x.detail == "") ||
			!strings.Contains(detail, x.detail) {
			t.Errorf("%d bytes of %s, outside %v: %q, want %q", x.size, x.function, x.outside, detail, x.detail)
		}
	}
	if detail := CheckResultQuota(m, 100, 0, fsm.Call{Function: "shop"}, 1); !strings.Contains(detail, "disk") {
		t.Errorf("with a full disk: %q", detail)
	}
	if detail := CheckResultQuota(m, 100, 1, fsm.Call{Function: "shop"}, 1<<20); detail != "" {
		t.Errorf("without a quota: %q", detail)
	}
	// Kept results count toward the queue's bytes until they expire.
	if all := m.TotalUsage(); all.Bytes != 525 || all.ResponseBytes != 525 {
		t.Errorf("all calls hold %+v", all)
	}
	m.Apply(index+2, raftcmd.Batch{NowUnixMs: 2000, Commands: []raftcmd.Command{raftcmd.Forget{}}})
	if m.TotalUsage().ResponseBytes != 0 || m.TotalUsage().Bytes != 0 || m.ExternalUsage().ResponseBytes != 0 ||
		m.UsageOf("video").ResponseBytes != 0 {
		t.Errorf("after expiry, calls hold %+v", m.TotalUsage())
	}
}
