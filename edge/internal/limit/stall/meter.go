package stall

import (
	"context"
	"io"
	"sync"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// allowanceBytes is how much unread data a connection may have while the intake is full. Streams that flow stay below
// it, and it is enough to prove that one stream is stalled.
const allowanceBytes = minStalledBytes + 1<<10

// Meter reads the socket of one HTTP/2 connection. It takes stallDelay to tell that a stream is stalled, in which a
// burst of streams would fill all their windows. A Meter therefore counts the bytes that have arrived and are neither
// read nor counted as stalled, and pauses its connection while all Meters together have too many.
//
// Stalled streams are not part of that count, so they cannot keep a connection paused.
type Meter struct {
	socket       io.Reader
	intake       *intake
	admission    *admission
	trial        *trial // nil for a connection to a replica
	hasAllowance notify.Signal

	mu          sync.Mutex // guards all below
	period      uint64     // of the intake, to which unreadBytes belongs
	unreadBytes int64
	bodyCount   int // watched bodies that may receive data and do not count as stalled
}

// NewMeter returns a *Meter for a caller's connection. It fits httpserver.Options.MeterHTTP2. During a burst, it waits
// for the connection's admission, because the server may have read the first request already.
func (b *Budget) NewMeter(socket io.Reader) io.Reader {
	m := b.newMeter(socket)
	if socket, ok := socket.(httpserver.HTTP2Socket); ok {
		m.trial = &trial{admission: b.admission, socket: socket}
		m.trial.awaitAdmission()
	}
	return m
}

func (b *Budget) newMeter(socket io.Reader) *Meter {
	return &Meter{socket: socket, intake: b.intake, admission: b.admission, hasAllowance: notify.NewSignal()}
}

// NewReplicaMeter returns the Meter for a connection to a replica. It returns nil unless ctx derives from that of a
// request that Open has returned.
func NewReplicaMeter(ctx context.Context, socket io.Reader) *Meter {
	if s, ok := ctx.Value(streamKey{}).(*Stream); ok {
		s.budget.admission.recordDial()
		return s.budget.newMeter(socket)
	}
	return nil
}

// Read implements io.Reader. It waits for at most one period of the intake before it reads the socket, and during a
// burst for admission afterwards.
func (m *Meter) Read(p []byte) (int, error) {
	m.awaitRoom()
	n, err := m.socket.Read(p)
	if m.trial != nil {
		m.trial.afterRead(n)
	}
	m.add(int64(n), 0)
	return n, err
}

// awaitRoom blocks while the connection is over its allowance and the intake is full.
func (m *Meter) awaitRoom() {
	for {
		isOverAllowance, hasBodies := m.state()
		if !isOverAllowance {
			return
		}
		if !hasBodies {
			// Either net/http has discarded the data, or it counts as stalled, or its handler has yet to start.
			m.intake.yield()
			m.add(0, 0)
			if isOverAllowance, _ = m.state(); !isOverAllowance {
				return
			}
		}
		isFull, periodEnded := m.intake.isFull()
		if !isFull {
			return
		}
		m.admission.burst.setFor(burstDuration)
		select {
		case <-m.hasAllowance:
		case <-m.intake.hasRoom:
			m.intake.isFull()
		case <-periodEnded:
		}
	}
}

func (m *Meter) state() (isOverAllowance, hasBodies bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.unreadBytes > allowanceBytes && m.period == m.intake.period.Load(), m.bodyCount > 0
}

// add changes the numbers of unread bytes and of bodies. Unless it adds bytes, a connection that is left without bodies
// has no unread bytes. It does nothing if m is nil.
func (m *Meter) add(bytes int64, bodies int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if period := m.intake.period.Load(); period != m.period {
		m.period = period
		m.unreadBytes = 0
	}
	oldExcess := max(m.unreadBytes-allowanceBytes, 0)
	m.unreadBytes = max(m.unreadBytes+bytes, 0)
	m.bodyCount += bodies
	if m.bodyCount == 0 && bytes <= 0 {
		m.unreadBytes = 0
	}
	excess := max(m.unreadBytes-allowanceBytes, 0)
	if excess == oldExcess {
		return
	}
	m.intake.add(m.period, excess-oldExcess)
	if excess == 0 {
		m.hasAllowance.Send()
	}
}
