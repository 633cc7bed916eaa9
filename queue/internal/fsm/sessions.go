package fsm

import raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"

// sessionState holds the sessions and their locks.
type sessionState struct {
	sessions map[uint64]*Session // live and vanished
	names    map[string]uint64   // name → its one session
	locks    map[string]Lock
}

func applySessions(a *application, c raftcmd.Command) (r Result, known bool) {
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

func loadSessions(m *Machine, o Op) (known bool, err error) {
	switch o.Bucket {
	case BucketSession:
		s, err := decodeSession(o.Key, o.Value)
		if err != nil {
			return true, err
		}
		m.sessions[s.ID] = s
		m.names[s.Name] = s.ID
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

// forgettable says whether a Forget drops the session: the session vanished, and the name did not
// come back.
func (s *Session) forgettable(c raftcmd.Forget) bool {
	return s.Vanished && s.EndedUnixMs < c.BeforeUnixMs
}

func (a *application) forgetSessions(c raftcmd.Forget) {
	for _, id := range sortedKeys(a.sessions) {
		if s := a.sessions[id]; s.forgettable(c) {
			a.dropSession(s)
		}
	}
}

func (a *application) openSession(c raftcmd.OpenSession) Result {
	if c.Name == "" {
		return Result{Code: Invalid, Detail: "session name is empty"}
	}
	if id, ok := a.names[c.Name]; ok {
		known := a.sessions[id]
		if !known.Vanished && known.Incarnation == c.Incarnation {
			return Result{Index: id, Repeated: true}
		}
		a.dropSession(known)
	}
	opened := &Session{ID: a.issue(), Name: c.Name, Incarnation: c.Incarnation, Kind: c.Kind, Address: c.Address}
	a.sessions[opened.ID] = opened
	a.names[opened.Name] = opened.ID
	a.put(BucketSession, numberKey(opened.ID), encodeSession(opened))
	a.changeSession(*opened)
	return Result{Index: opened.ID}
}

func (a *application) endSession(c raftcmd.EndSession) Result {
	s, ok := a.sessions[c.Session]
	if !ok || s.Vanished {
		return Result{Code: NotFound, Detail: "session is not live"}
	}
	if !c.Expired {
		a.dropSession(s)
		return Result{}
	}
	a.freeLocks(s.ID)
	a.dropUploadsOf(s.ID)
	s.Vanished, s.EndedUnixMs = true, a.now
	a.put(BucketSession, numberKey(s.ID), encodeSession(s))
	change := *s
	change.Ended = true
	a.changeSession(change)
	return Result{}
}

// dropSession removes a session that was closed or whose name came back. A live session ends here;
// a vanished session has ended before.
func (a *application) dropSession(s *Session) {
	a.freeLocks(s.ID)
	a.dropUploadsOf(s.ID)
	delete(a.sessions, s.ID)
	delete(a.names, s.Name)
	a.remove(BucketSession, numberKey(s.ID))
	change := *s
	change.Ended = true
	a.changeSession(change)
}

func (a *application) changeSession(s Session) {
	a.changes = append(a.changes, Change{Topic: TopicSession, Session: &s})
}

func (a *application) freeLocks(session uint64) {
	for _, name := range sortedKeys(a.locks) {
		if l := a.locks[name]; l.Session == session {
			a.freeLock(l)
		}
	}
}

func (a *application) freeLock(l Lock) {
	delete(a.locks, l.Name)
	a.remove(BucketLock, []byte(l.Name))
	l.Session = 0
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
}

// LockRefusal is the result with which the machine would refuse the command now. The code OK: the machine would not
// refuse.
func (m *Machine) LockRefusal(c raftcmd.AcquireLock) Result {
	if c.Lock == "" {
		return Result{Code: Invalid, Detail: "lock name is empty"}
	}
	if !m.live(c.Session) {
		return Result{Code: Stale, Detail: "session is not live"}
	}
	if held, ok := m.locks[c.Lock]; ok && held.Session != c.Session {
		return Result{Code: Conflict, Detail: "held by " + m.sessions[held.Session].Name}
	}
	return Result{}
}

func (a *application) acquireLock(c raftcmd.AcquireLock) Result {
	if refusal := a.LockRefusal(c); refusal.Code != OK {
		return refusal
	}
	if held, ok := a.locks[c.Lock]; ok {
		return Result{Index: held.Token, Repeated: true}
	}
	l := Lock{Name: c.Lock, Session: c.Session, Token: a.issue()}
	a.locks[l.Name] = l
	a.put(BucketLock, []byte(l.Name), encodeLock(l))
	a.changes = append(a.changes, Change{Topic: TopicLock, Lock: &l})
	return Result{Index: l.Token}
}

func (a *application) releaseLock(c raftcmd.ReleaseLock) Result {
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
