package streamapi

import (
	"maps"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// activityWindow is how long after its last message a stream still counts as receiving messages, and how long
	// after a read as having a reader.
	activityWindow = 24 * time.Hour
	// maxUnreadStreams limits the unread streams in a health report.
	maxUnreadStreams = 10
)

// readTimes remembers when this node last served the messages of each stream. Reads write nothing to the log, so a new
// leader learns of a reader with its next request.
type readTimes struct {
	mu       sync.Mutex
	byStream map[string]time.Time
}

func (t *readTimes) record(state *stream.State, name string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byStream == nil {
		t.byStream = map[string]time.Time{}
	}
	t.byStream[name] = now
	if count, _ := state.Counts(); len(t.byStream) > 2*count {
		maps.DeleteFunc(t.byStream, func(name string, _ time.Time) bool { return state.Stream(name) == nil })
	}
}

func (t *readTimes) hasReader(name string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Sub(t.byStream[name]) < activityWindow
}

// recordRead notes that the requested stream has a reader, unless the caller only inspects it.
func (r *request) recordRead() {
	if !r.isPeek() {
		r.Node.View(func(m *fsm.Machine) { r.reads.record(fsm.StateOf[*stream.State](m), r.storedName, time.Now()) })
	}
}

// classifyStreams returns the sorted names of the streams that receive messages for nobody, and of those with a
// subscriber or a reader, as far as the caller may see them.
func (a *API) classifyStreams(caller *wire.StreamCaller, now time.Time) (unread, consumed []string) {
	a.Node.View(func(m *fsm.Machine) {
		for _, s := range fsm.StateOf[*stream.State](m).Streams() {
			switch info := s.Info(); {
			case !api.MayRead(caller, scopeOf(info)):
			case info.Subscriptions > 0 || a.reads.hasReader(info.Name, now):
				consumed = append(consumed, info.Name)
			case now.Sub(time.UnixMilli(info.NewestUnixMs)) < activityWindow:
				unread = append(unread, info.Name)
			}
		}
	})
	return unread, consumed
}

// UnreadStreams returns the first streams that receive messages, but have neither a subscriber nor a reader.
func (a *API) UnreadStreams(now time.Time) (list []*wire.UnreadStream) {
	if a.Streams == nil {
		return nil
	}
	unread, consumed := a.classifyStreams(&wire.StreamCaller{Operator: true}, now)
	for _, name := range unread[:min(len(unread), maxUnreadStreams)] {
		list = append(list, &wire.UnreadStream{Stream: name, Similar: userinput.ClosestMatch(name, consumed)})
	}
	return list
}
