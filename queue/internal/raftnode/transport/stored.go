package transport

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"
)

// StoredIndexes tracks up to which index each follower has stored this leader's log, which the library keeps to itself.
// The zero value is ready and safe for concurrent use.
type StoredIndexes struct {
	mu      sync.Mutex // guards the fields below
	term    uint64
	byNode  map[string]uint64
	changed chan struct{} // closed at the next response; nil if there are no waiters
}

// record notes a node's response. One to a heartbeat says nothing about its log.
func (s *StoredIndexes) record(node string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if isHeartbeat(req) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.Term < s.term {
		return
	}
	if s.byNode == nil || req.Term > s.term {
		s.term, s.byNode = req.Term, map[string]uint64{}
	}
	if !resp.Success {
		delete(s.byNode, node) // it may have lost its log
		return
	}
	s.byNode[node] = req.PrevLogEntry + uint64(len(req.Entries))
	signalEvent(&s.changed)
}

// Await waits until the node has stored the log up to index in the given term, or ctx is done. It returns the index
// that the node has reached, or 0 if that is unknown.
func (s *StoredIndexes) Await(ctx context.Context, node string, term, index uint64) uint64 {
	for {
		stored, changed := s.watch(node, term)
		if stored >= index {
			return stored
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return stored
		}
	}
}

// watch returns the node's index, and a channel that is closed when it may have grown.
func (s *StoredIndexes) watch(node string, term uint64) (stored uint64, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	if s.term == term {
		stored = s.byNode[node]
	}
	return stored, s.changed
}
