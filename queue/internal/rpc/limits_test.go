package rpc

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Thirteen bodies of 64 MiB filled a disk of 1.2 GB. What one function, or all strangers, may have of it follows from what the disk takes
// and what calls have of it already.
func TestNobodyTakesMoreThanHalfOfTheDisk(t *testing.T) {
	t.Parallel()
	const room = 1000 // bytes, with nothing in the queue
	m := fsm.New()
	index, held := uint64(0), int64(0)
	take := func(function string, outside bool, size int) (reason wire.Reason, why string) {
		c := raftcmd.Accept{ID: raftcmd.ID{byte(index + 1)}, Function: function, Payload: make([]byte, size), Outside: outside}
		a := admission{machine: m, config: &Config{SharePercent: 50}, all: m.All(), outside: m.Outside(), added: map[string]fsm.Holding{}}
		a.most = a.shares(room - held)
		roomy := a.fitsEveryLimit([]raftcmd.Command{c})
		reason, why = a.refusal(c)
		if why != "" {
			if roomy {
				t.Errorf("%d bytes of %s are refused at the second look only", size, function)
			}
			return reason, why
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
		{"video", true, 51, wire.Reason_REASON_FUNCTION}, // the last tenth of a function's share is not for strangers
		{"video", true, 50, 0},
		{"other", true, 51, wire.Reason_REASON_OUTSIDE}, // strangers are one, whatever they call
		{"other", true, 50, 0},
		{"video", false, 51, wire.Reason_REASON_FUNCTION},
		{"video", false, 50, 0},
		{"shop", false, 400, 0},
	} {
		if reason, why := take(x.function, x.outside, x.size); reason != x.refused || (why != "") != (reason != 0) || why != "" && !strings.Contains(why, "bytes") {
			t.Errorf("%d bytes of %s, outside %v: %v %q, want %v", x.size, x.function, x.outside, reason, why, x.refused)
		}
	}
	// A large body counts, too, and one batch cannot have what two could not.
	a := admission{machine: m, config: &Config{SharePercent: 50}, all: m.All(), added: map[string]fsm.Holding{}, most: fsm.Holding{Bytes: 500}}
	large := raftcmd.Accept{Function: "new", Body: raftcmd.Body{Parts: 1, Size: 300}}
	if _, why := a.refusal(large); why != "" {
		t.Error(why)
	}
	if _, why := a.refusal(large); why == "" {
		t.Error("a batch goes over the share")
	}
}

// Calls of a few bytes can be answered with a mebibyte each, and a caller can ask to keep that for a week.
func TestKeptResultsTakeAtMostHalfOfAShare(t *testing.T) {
	t.Parallel()
	const room = 1000 // bytes, with nothing in the queue
	m := fsm.New()
	index, held := uint64(0), int64(0)
	m.Apply(1, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.OpenSession{Name: "edge"}}})
	answer := func(function string, outside bool, size int) string {
		id := raftcmd.ID{byte(index + 1)}
		index += 3
		m.Apply(index, raftcmd.Batch{Commands: []raftcmd.Command{
			raftcmd.Accept{ID: id, Function: function, Outside: outside, AcceptOptions: raftcmd.AcceptOptions{KeepResultMs: 1000}},
			raftcmd.Grant{ID: id, Session: 1},
		}})
		call, _ := m.Call(id)
		if why := NoRoomForResult(m, 50, room-held, call, uint64(size)); why != "" {
			return why
		}
		held += int64(size)
		m.Apply(index+1, raftcmd.Batch{Commands: []raftcmd.Command{
			raftcmd.Finish{ID: id, Fence: call.Fence, Outcome: raftcmd.OutcomeSucceeded, Answer: make([]byte, size)},
		}})
		return ""
	}
	for _, x := range []struct {
		function string
		outside  bool
		size     int
		why      string
	}{
		{"video", true, 226, "the kept results of video"}, // the last tenth is not for strangers
		{"video", true, 225, ""},
		{"other", true, 26, "callers from outside"},
		{"other", true, 25, ""},
		{"video", false, 26, "the kept results of video"},
		{"video", false, 25, ""},
		{"shop", false, 250, ""},
	} {
		if why := answer(x.function, x.outside, x.size); (why == "") != (x.why == "") || !strings.Contains(why, x.why) {
			t.Errorf("%d bytes of %s, outside %v: %q, want %q", x.size, x.function, x.outside, why, x.why)
		}
	}
	if why := NoRoomForResult(m, 100, 0, fsm.Call{Function: "shop"}, 1); !strings.Contains(why, "disk") {
		t.Errorf("with a full disk: %q", why)
	}
	if why := NoRoomForResult(m, 100, 1, fsm.Call{Function: "shop"}, 1<<20); why != "" {
		t.Errorf("where one may have all: %q", why)
	}
	// They count as bytes of the queue, too, and give room when they go.
	if all := m.All(); all.Bytes != 525 || all.Results != 525 {
		t.Errorf("all calls hold %+v", all)
	}
	m.Apply(index+2, raftcmd.Batch{NowUnixMs: 2000, Commands: []raftcmd.Command{raftcmd.Forget{}}})
	if m.All().Results != 0 || m.All().Bytes != 0 || m.Outside().Results != 0 || m.HoldingOf("video").Results != 0 {
		t.Errorf("when their time is up calls hold %+v", m.All())
	}
}
