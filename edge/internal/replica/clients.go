package replica

import (
	"cmp"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxClients limits a list of wakers or holders, so that it fits in a bus message.
const MaxClients = 50

const (
	// noteInterval is the least time between two calls to an awake function that are remembered.
	noteInterval = time.Second
	// abandonedWakeAge is the time without activity after which a call that has not woken its function has given up.
	abandonedWakeAge = 5 * time.Second
	// maxNotedBytes limits each text that is remembered of a request.
	maxNotedBytes = 256
)

// Call is something that wakes a function or keeps it awake.
type Call struct {
	Kind   function.ActivityKind
	At     time.Time
	Client netip.Addr // invalid for an async call or an event
	// Request is nil unless a caller has sent one. Path is the path that the function receives, without the query.
	Request *http.Request
	Path    string
}

// notedCall is what is remembered of a Call.
type notedCall struct {
	client *wire.Client // without its age
	at     time.Time
	wakes  uint64 // StartHistory.wakes before the call
}

// NoteCall remembers a call if it is the first to wake the function, or if none was remembered in the last second.
func (f *Function) NoteCall(call Call) {
	snapshot := f.snapshot.Load()
	waking := f.wakingCall.Load()
	isWaking := !snapshot.history.isWanted && f.beginsWake(waking, snapshot.history.wakes, call.At)
	if last := f.lastCall.Load(); !isWaking && last != nil && call.At.Sub(last.at) < noteInterval {
		return
	}
	noted := &notedCall{client: call.describe(f.name), at: call.At, wakes: snapshot.history.wakes}
	f.lastCall.Store(noted)
	if isWaking {
		f.wakingCall.CompareAndSwap(waking, noted)
	}
}

// beginsWake reports whether a call to a sleeping function is the one that wakes it. earlier is the last call that did.
func (f *Function) beginsWake(earlier *notedCall, wakes uint64, now time.Time) bool {
	if f.PausedBy() != "" || f.StoppedBy(now) != "" {
		return false
	}
	if earlier == nil || earlier.wakes != wakes {
		return true
	}
	return now.Sub(earlier.at) > abandonedWakeAge && !f.load.ActiveWithin(abandonedWakeAge)
}

// describe returns the call in a form that keeps no part of the request in memory.
func (c *Call) describe(functionName string) *wire.Client {
	client := &wire.Client{Function: functionName, Kind: string(c.Kind)}
	if c.Client.IsValid() {
		client.Address = c.Client.Unmap().String()
	}
	if c.Request != nil {
		client.Method = sanitizeCallerText(c.Request.Method)
		client.Path = sanitizeCallerText(c.Path)
		client.UserAgent = sanitizeCallerText(c.Request.UserAgent())
	}
	return client
}

// sanitizeCallerText returns a short copy of text that is valid UTF-8, and safe to print in a terminal.
func sanitizeCallerText(text string) string {
	return strings.Clone(printable.Escape(strings.ToValidUTF8(truncate.Bytes(text, maxNotedBytes), "\uFFFD")))
}

// report returns the call with its age. It returns nil for a nil call.
func (c *notedCall) report() *wire.Client {
	if c == nil {
		return nil
	}
	client := proto.CloneOf(c.client)
	client.AgeMs = uint64(time.Since(c.at).Milliseconds())
	return client
}

// LastCall returns a call from the last second in which this edge had calls for the function, or nil. The result is
// only for operators.
func (f *Function) LastCall() *wire.Client { return f.lastCall.Load().report() }

// WakingCall returns the call that began the function's last wake, or nil if that reached another edge or was no call.
// The result is only for operators.
func (f *Function) WakingCall() *wire.Client {
	call := f.wakingCall.Load()
	if call == nil || f.snapshot.Load().history.wakes > call.wakes+1 {
		return nil
	}
	return call.report()
}

// Wakers returns the address that last woke each function that is in a wake loop, if it called this edge. The result
// is only for operators.
func (s *Set) Wakers() (wakers []*wire.Client) {
	for _, f := range s.All() {
		if f.Record().GetWakeLoop() == 0 {
			continue
		}
		if call := f.WakingCall(); call.GetAddress() != "" {
			wakers = append(wakers, &wire.Client{Function: f.name, Address: call.GetAddress(), AgeMs: call.GetAgeMs()})
		}
	}
	return wakers[:min(len(wakers), MaxClients)]
}

// Holders returns the clients that have standing connections to the function through this edge, the one with the
// oldest connection first. The result is only for operators.
func (f *Function) Holders() []*wire.Client {
	now := time.Now()
	byAddress := map[netip.Addr]*wire.Client{}
	for _, r := range f.Replicas() {
		for _, c := range r.state.connections.standing() {
			holder := byAddress[c.client]
			if holder == nil {
				holder = &wire.Client{Function: f.name, Address: c.client.String()}
				byAddress[c.client] = holder
			}
			holder.Connections++
			holder.AgeMs = max(holder.GetAgeMs(), uint64(max(now.Sub(c.openedAt), 0).Milliseconds()))
		}
	}
	holders := slices.SortedFunc(maps.Values(byAddress), func(a, b *wire.Client) int {
		return cmp.Compare(b.GetAgeMs(), a.GetAgeMs())
	})
	return holders[:min(len(holders), MaxClients)]
}

// standing returns the standing connections.
func (s *connectionSet) standing() (connections []*Connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if c.isStanding {
			connections = append(connections, c)
		}
	}
	return connections
}
