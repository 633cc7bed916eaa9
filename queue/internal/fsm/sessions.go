package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// sessionState holds the sessions and their locks.
type sessionState struct {
	sessions       map[uint64]*Session // live and expired sessions by ID
	sessionsByName map[string]uint64   // session IDs; a name has at most one session
	locks          map[string]Lock
}

func applySessionCommand(a *applier, c raftcmd.Command) (r Result, handled bool) {
	switch c := c.(type) {
	case raftcmd.OpenSession:
		return a.openSession(c), true
	case raftcmd.EndSession:
		return a.endSession(c), true
	case raftcmd.AcquireLock:
		return a.acquireLock(c), true
	case raftcmd.ReleaseLock:
		return a.releaseLock(c), true
	default:
		return Result{}, false
	}
}

func loadSessionRecord(m *Machine, o Op) (handled bool, err error) {
	switch o.Bucket {
	case BucketSession:
		s, err := decodeSession(o.Key, o.Value)
		if err != nil {
			return true, err
		}
		m.sessions[s.ID] = s
		m.sessionsByName[s.Name] = s.ID
		return true, nil
	case BucketLock:
		l, err := decodeLock(o.Key, o.Value)
		if err != nil {
			return true, err
		}
		m.locks[l.Name] = l
		return true, nil
	default:
		return false, nil
	}
}

// isGarbage reports whether c drops the session, which it does if the session expired before c's cutoff time.
func (s *Session) isGarbage(c raftcmd.Forget) bool {
	return s.Expired && s.EndedUnixMs < c.BeforeUnixMs
}

func (a *applier) dropExpiredSessions(c raftcmd.Forget) {
	for _, id := range sortedKeys(a.sessions) {
		if s := a.sessions[id]; s.isGarbage(c) {
			a.dropSession(s)
		}
	}
}

func (a *applier) openSession(c raftcmd.OpenSession) Result {
	if c.Name == "" {
		return Result{Code: Invalid, Detail: "session name is empty"}
	}
	if id, ok := a.sessionsByName[c.Name]; ok {
		existing := a.sessions[id]
		if !existing.Expired && existing.Incarnation == c.Incarnation {
			return Result{Index: id, Repeated: true}
		}
		a.dropSession(existing)
	}
	opened := &Session{ID: a.issueToken(), Name: c.Name, Incarnation: c.Incarnation, Kind: c.Kind, Address: c.Address}
	a.sessions[opened.ID] = opened
	a.sessionsByName[opened.Name] = opened.ID
	a.putRecord(BucketSession, numberKey(opened.ID), encodeSession(opened))
	a.emitSessionChange(*opened)
	return Result{Index: opened.ID}
}

func (a *applier) endSession(c raftcmd.EndSession) Result {
	s, ok := a.sessions[c.Session]
	if !ok || s.Expired {
		return Result{Code: NotFound, Detail: "session is not live"}
	}
	if !c.Expired {
		a.dropSession(s)
		return Result{}
	}
	a.freeLocks(s.ID)
	a.dropUploadsOf(s.ID)
	s.Expired, s.EndedUnixMs = true, a.nowMs
	a.putRecord(BucketSession, numberKey(s.ID), encodeSession(s))
	change := *s
	change.Ended = true
	a.emitSessionChange(change)
	return Result{}
}

// dropSession deletes a session that was closed, was replaced by a new one of the same name, or expired long
// ago. It releases the session's locks and uploads.
func (a *applier) dropSession(s *Session) {
	a.freeLocks(s.ID)
	a.dropUploadsOf(s.ID)
	delete(a.sessions, s.ID)
	delete(a.sessionsByName, s.Name)
	a.deleteRecord(BucketSession, numberKey(s.ID))
	change := *s
	change.Ended = true
	a.emitSessionChange(change)
}

func (a *applier) emitSessionChange(s Session) {
	a.changes = append(a.changes, Change{Topic: TopicSession, Session: &s})
}

func (a *applier) freeLocks(session uint64) {
	for _, name := range sortedKeys(a.locks) {
		if l := a.locks[name]; l.Session == session {
			a.freeLock(l)
		}
	}
}

func (a *applier) freeLock(l Lock) {
	delete(a.locks, l.Name)
	a.deleteRecord(BucketLock, []byte(l.Name))
	l.Session = 0
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
}

// CheckAcquireLock returns the result with which the machine would currently reject c, or a result with code
// OK if it would not.
func (m *Machine) CheckAcquireLock(c raftcmd.AcquireLock) Result {
	if c.Lock == "" {
		return Result{Code: Invalid, Detail: "lock name is empty"}
	}
	if !m.isSessionLive(c.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	if held, ok := m.locks[c.Lock]; ok && held.Session != c.Session {
		return Result{Code: Conflict, Detail: "held by " + m.sessions[held.Session].Name}
	}
	return Result{}
}

func (a *applier) acquireLock(c raftcmd.AcquireLock) Result {
	if rejection := a.CheckAcquireLock(c); rejection.Code != OK {
		return rejection
	}
	if held, ok := a.locks[c.Lock]; ok {
		return Result{Index: held.Token, Repeated: true}
	}
	l := Lock{Name: c.Lock, Session: c.Session, Token: a.issueToken()}
	a.locks[l.Name] = l
	a.putRecord(BucketLock, []byte(l.Name), encodeLock(l))
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
	return Result{Index: l.Token}
}

func (a *applier) releaseLock(c raftcmd.ReleaseLock) Result {
	held, ok := a.locks[c.Lock]
	if !ok {
		return Result{Code: NotFound, Detail: "lock is free"}
	}
	if held.Session != c.Session {
		return Result{Code: Conflict, Detail: "held by " + a.sessions[held.Session].Name}
	}
	a.freeLock(held)
	return Result{}
}
