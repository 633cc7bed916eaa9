package admission

import "slices"

const (
	// RestoreTermGap is the least amount by which a restore or recovery raises Raft's term. An election raises it
	// by 1, so a term shows on which side of a restore it lies.
	RestoreTermGap = 1 << 16
	// maxSpans bounds a History, which is part of every status.
	maxSpans = 32
)

// IsAfterRestore reports whether a restore lies between earlierTerm and term.
func IsAfterRestore(term, earlierTerm uint64) bool {
	return term > earlierTerm && term-earlierTerm >= RestoreTermGap
}

// Span is a range of log entries that have the same term.
type Span struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// ElectedAt is when the leader wrote the term's first entry, in Unix microseconds, or 0 if that is unknown. It
	// tells apart two leaders of one term, which a rolled-back voter makes possible and Raft cannot detect.
	ElectedAt int64 `json:"elected,omitempty"`
	// IsRestorePoint is set if a restore or recovery has discarded whatever followed Last.
	IsRestorePoint bool `json:"restored,omitempty"`
}

// History outlines a node's log, including its compacted part. It may have gaps, which never cause a conflict.
type History struct {
	Spans []Span `json:"spans,omitempty"` // in ascending order
	// Committed is the highest index that the node has applied or knows to be committed.
	Committed uint64 `json:"committed,omitempty"`
}

// LastSpan returns the end of the log, or the zero Span if the log is empty.
func (h History) LastSpan() Span {
	if len(h.Spans) == 0 {
		return Span{}
	}
	return h.Spans[len(h.Spans)-1]
}

// UpTo returns a copy without the entries after index.
func (h History) UpTo(index uint64) History {
	prefix := History{Committed: min(h.Committed, index)}
	for _, s := range h.Spans {
		if s.First <= index {
			s.Last = min(s.Last, index)
			prefix.Spans = append(prefix.Spans, s)
		}
	}
	return prefix
}

// Append adds entries that end no earlier than the history does. It may modify the elements of h.Spans.
func (h *History) Append(s Span) {
	if len(h.Spans) > 0 {
		last := &h.Spans[len(h.Spans)-1]
		if s.Last > last.Last && !IsAfterRestore(s.Term, last.Term) {
			last.IsRestorePoint = false // the node has followed a leader from before the restore after all
		}
		if s.Term == last.Term {
			last.Last = s.Last
			return
		}
	}
	h.Spans = append(h.Spans, s)
	if len(h.Spans) > maxSpans {
		h.Spans = slices.Delete(h.Spans, 1, 2) // the first span may be a restore point
	}
}

// Backfill copies the leader's spans from before this history begins, which a snapshot does not include.
func (h *History) Backfill(leader History) {
	if len(h.Spans) == 0 || h.Spans[0].IsRestorePoint || h.Spans[0].First > min(h.Committed, leader.Committed) {
		return
	}
	merged := leader.UpTo(h.Spans[0].First)
	for _, s := range h.Spans {
		merged.Append(s)
	}
	h.Spans = merged.Spans
}

// Contradicts reports whether no log can contain both s and the committed entries of h.
func (h History) Contradicts(s Span) bool {
	return slices.ContainsFunc(h.Spans, func(own Span) bool {
		if own.First > h.Committed {
			return false
		}
		// Terms never decrease along a log.
		return (own.Term < s.Term && min(own.Last, h.Committed) >= s.First) || (s.Term < own.Term && s.Last >= own.First)
	})
}

// excludes reports whether other cannot belong to the same history as h, whose node is in currentTerm.
func (h History) excludes(other History, currentTerm uint64) bool {
	for _, own := range h.Spans {
		for _, s := range other.Spans {
			hasOtherLeader := own.Term == s.Term && own.ElectedAt != 0 && s.ElectedAt != 0 && own.ElectedAt != s.ElectedAt
			wasDiscarded := own.IsRestorePoint && s.Last > own.Last && !IsAfterRestore(s.Term, own.Term)
			if hasOtherLeader || wasDiscarded {
				return true
			}
		}
	}
	// The uncommitted entries of an earlier leader may differ. Any later leader has all that h has committed.
	if other.LastSpan().Term < currentTerm {
		other = other.UpTo(other.Committed)
	}
	return slices.ContainsFunc(other.Spans, h.Contradicts)
}
