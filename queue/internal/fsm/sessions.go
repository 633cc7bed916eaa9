package fsm

import "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// sessionState holds the sessions and their locks. A session is live until it is closed or expires.
type sessionState struct {
	sessions       map[uint64]*Session // live and expired sessions by ID
	sessionsByName map[string]uint64   // session IDs; a name has at most one session
	locks          map[string]Lock
}

// applySessionCommand applies a session or lock command, as part of the applier's current log entry. handled
// is false for any other command.
func applySessionCommand(a *applier, cmd raftcmd.Command) (r Result, handled bool) {
	switch cmd := cmd.(type) {
	case raftcmd.OpenSession:
		return a.openSession(cmd), true
	case raftcmd.EndSession:
		return a.endSession(cmd), true
	case raftcmd.AcquireLock:
		return a.acquireLock(cmd), true
	case raftcmd.ReleaseLock:
		return a.releaseLock(cmd), true
	default:
		return Result{}, false
	}
}

// loadSessionRecord restores a session or a lock from op, a key and value read from the state store. handled
// is false for any other type of record.
func loadSessionRecord(m *Machine, op Op) (handled bool, err error) {
	switch op.Bucket {
	case BucketSession:
		s, err := decodeSession(op.Key, op.Value)
		if err != nil {
			return true, err
		}
		m.sessions[s.ID] = s
		m.sessionsByName[s.Name] = s.ID
		return true, nil
	case BucketLock:
		l, err := decodeLock(op.Key, op.Value)
		if err != nil {
			return true, err
		}
		m.locks[l.Name] = l
		return true, nil
	default:
		return false, nil
	}
}

// expiredBeforeCutoff reports whether the session expired long enough ago for cmd to delete it.
func (s *Session) expiredBeforeCutoff(cmd raftcmd.CollectGarbage) bool {
	return s.Expired && s.EndedUnixMs < cmd.FinishedBeforeUnixMs
}

func (a *applier) dropExpiredSessions(cmd raftcmd.CollectGarbage) {
	for _, id := range sortedKeys(a.sessions) {
		if s := a.sessions[id]; s.expiredBeforeCutoff(cmd) {
			a.dropSession(s)
		}
	}
}

// openSession opens a session, replacing any other of the same name, and returns its ID in IssuedID. If that name
// already has a live session of the same incarnation, it returns that session's ID instead.
func (a *applier) openSession(cmd raftcmd.OpenSession) Result {
	if cmd.Name == "" {
		return Result{Code: Invalid, Detail: "session name is empty"}
	}
	if id, ok := a.sessionsByName[cmd.Name]; ok {
		existing := a.sessions[id]
		if !existing.Expired && existing.Incarnation == cmd.Incarnation {
			return Result{IssuedID: id, IsDuplicate: true}
		}
		a.dropSession(existing)
	}
	session := &Session{
		ID:          a.issueToken(),
		Name:        cmd.Name,
		Incarnation: cmd.Incarnation,
		Kind:        cmd.Kind,
		Address:     cmd.Address,
	}
	a.sessions[session.ID] = session
	a.sessionsByName[session.Name] = session.ID
	a.putRecord(BucketSession, numberKey(session.ID), encodeSession(session))
	a.emitSessionChange(*session)
	return Result{IssuedID: session.ID}
}

// endSession ends a live session. If cmd.Expired is set, the session timed out, and it is kept until it is
// garbage-collected. Otherwise its owner closed it, and it is deleted.
func (a *applier) endSession(cmd raftcmd.EndSession) Result {
	s, ok := a.sessions[cmd.Session]
	if !ok || s.Expired {
		return Result{Code: NotFound, Detail: "session is not live"}
	}
	if !cmd.Expired {
		a.dropSession(s)
		return Result{}
	}
	a.releaseLocksOf(s.ID)
	// An upload holds the parts of a large request body until its call is submitted.
	a.dropUploadsOf(s.ID)
	s.Expired = true
	s.EndedUnixMs = a.nowMs
	a.putRecord(BucketSession, numberKey(s.ID), encodeSession(s))
	// Ended is not stored. It only tells the watchers of changes that the session is over.
	endedSession := *s
	endedSession.Ended = true
	a.emitSessionChange(endedSession)
	return Result{}
}

// dropSession deletes a session that was closed, was replaced by a new one of the same name, or expired long
// ago. It releases the session's locks and uploads.
func (a *applier) dropSession(s *Session) {
	a.releaseLocksOf(s.ID)
	a.dropUploadsOf(s.ID)
	delete(a.sessions, s.ID)
	delete(a.sessionsByName, s.Name)
	a.deleteRecord(BucketSession, numberKey(s.ID))
	endedSession := *s
	endedSession.Ended = true
	a.emitSessionChange(endedSession)
}

func (a *applier) emitSessionChange(s Session) {
	a.changes = append(a.changes, Change{Topic: TopicSession, Session: &s})
}

func (a *applier) releaseLocksOf(session uint64) {
	for _, name := range sortedKeys(a.locks) {
		if l := a.locks[name]; l.Session == session {
			a.deleteLock(l)
		}
	}
}

func (a *applier) deleteLock(l Lock) {
	delete(a.locks, l.Name)
	a.deleteRecord(BucketLock, []byte(l.Name))
	// A Session of 0 tells watchers that the lock was released.
	l.Session = 0
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
}

// CheckAcquireLock returns the result with which the machine would currently reject cmd, or a result with
// code OK if it would not.
func (m *Machine) CheckAcquireLock(cmd raftcmd.AcquireLock) Result {
	if cmd.Lock == "" {
		return Result{Code: Invalid, Detail: "lock name is empty"}
	}
	if !m.isSessionLive(cmd.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	if heldLock, ok := m.locks[cmd.Lock]; ok && heldLock.Session != cmd.Session {
		return Result{Code: Conflict, Detail: "held by " + m.sessions[heldLock.Session].Name}
	}
	return Result{}
}

// acquireLock gives the lock to the session, and returns the lock's fencing token in IssuedID. A session that
// already holds the lock gets the same token again.
func (a *applier) acquireLock(cmd raftcmd.AcquireLock) Result {
	if rejection := a.CheckAcquireLock(cmd); rejection.Code != OK {
		return rejection
	}
	if heldLock, ok := a.locks[cmd.Lock]; ok {
		return Result{IssuedID: heldLock.Token, IsDuplicate: true}
	}
	l := Lock{Name: cmd.Lock, Session: cmd.Session, Token: a.issueToken()}
	a.locks[l.Name] = l
	a.putRecord(BucketLock, []byte(l.Name), encodeLock(l))
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
	return Result{IssuedID: l.Token}
}

func (a *applier) releaseLock(cmd raftcmd.ReleaseLock) Result {
	heldLock, ok := a.locks[cmd.Lock]
	if !ok {
		return Result{Code: NotFound, Detail: "lock is free"}
	}
	if heldLock.Session != cmd.Session {
		return Result{Code: Conflict, Detail: "held by " + a.sessions[heldLock.Session].Name}
	}
	a.deleteLock(heldLock)
	return Result{}
}
