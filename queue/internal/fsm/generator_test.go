package fsm

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// disk is what a store would hold.
type disk map[Bucket]map[string][]byte

func (d disk) execute(ops []Op) {
	for _, o := range ops {
		if d[o.Bucket] == nil {
			d[o.Bucket] = map[string][]byte{}
		}
		if o.Value == nil {
			delete(d[o.Bucket], string(o.Key))
		} else {
			d[o.Bucket][string(o.Key)] = bytes.Clone(o.Value)
		}
	}
}

func (d disk) each(yield func(Op) error) error {
	for b := range Buckets {
		keys := make([]string, 0, len(d[Bucket(b)]))
		for k := range d[Bucket(b)] {
			keys = append(keys, k)
		}
		slices.Sort(keys)
		for _, k := range keys {
			if Bucket(b) == BucketPayload {
				continue
			}
			if err := yield(Op{Bucket: Bucket(b), Key: []byte(k), Value: d[Bucket(b)][k]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// generator of commands that are often right and often late, doubled or for the wrong one.
type generator struct {
	*rand.Rand
	machine *Machine
	ids     uint64
	// nameless: no accept says who sends it.
	nameless bool
}

func (g *generator) batch(now int64) raftcmd.Batch {
	b := raftcmd.Batch{NowUnixMs: now + int64(g.IntN(2000)) - 500}
	for range 1 + g.IntN(12) {
		b.Commands = append(b.Commands, g.command(now))
	}
	return b
}

func (g *generator) id() (id raftcmd.ID) {
	n := g.ids - min(g.ids, uint64(g.IntN(60)))
	binary.BigEndian.PutUint64(id[:], n)
	return id
}

func (g *generator) session() uint64 {
	sessions := g.machine.Sessions()
	if len(sessions) == 0 || g.IntN(10) == 0 {
		return g.machine.applied - min(g.machine.applied, uint64(g.IntN(20)))
	}
	return sessions[g.IntN(len(sessions))].ID
}

func (g *generator) name(of string, n int) string { return of + string(rune('a'+g.IntN(n))) }

func (g *generator) command(now int64) raftcmd.Command {
	switch p := g.IntN(112); {
	case p >= 101:
		return g.upload()
	case p < 30:
		if g.IntN(5) > 0 {
			g.ids++
		}
		payload := make([]byte, g.IntN(40))
		return g.from(raftcmd.Accept{ID: g.id(), Function: g.name("f-", 3), Payload: payload, AcceptOptions: g.options(now)})
	case p < 55:
		return raftcmd.Grant{ID: g.id(), Session: g.session(), Replica: g.name("r-", 3), MaxAttempts: uint32(g.IntN(4))}
	case p < 80:
		f := raftcmd.Finish{
			ID: g.id(), Outcome: raftcmd.Outcome(g.IntN(8)), Status: uint32(g.IntN(600)), NextAttemptUnixMs: now + int64(g.IntN(5000)),
		}
		if c, ok := g.machine.Call(f.ID); ok && g.IntN(4) > 0 {
			f.Fence = c.Fence
		} else {
			f.Fence = uint64(g.IntN(int(g.machine.applied + 2)))
		}
		if g.IntN(3) == 0 {
			f.Error = string(bytes.Repeat([]byte("é"), g.IntN(400)))
		}
		if g.IntN(3) == 0 {
			f.Answer = make([]byte, g.IntN(30))
		}
		return f
	case p < 82:
		return raftcmd.Cancel{ID: g.id()}
	case p < 83:
		return raftcmd.Expire{ID: g.id(), Error: "expired"}
	case p < 84:
		return raftcmd.Redrive{DeadCalls: g.dead()}
	case p < 85:
		return raftcmd.Purge{DeadCalls: g.dead()}
	case p < 87:
		return raftcmd.OpenSession{Name: g.name("s-", 4), Incarnation: g.name("i-", 2), Kind: uint8(1 + g.IntN(2))}
	case p < 89:
		return raftcmd.EndSession{Session: g.session(), Expired: g.IntN(2) == 0}
	case p < 91:
		return raftcmd.AcquireLock{Lock: g.name("l-", 2), Session: g.session()}
	case p < 92:
		return raftcmd.ReleaseLock{Lock: g.name("l-", 2), Session: g.session()}
	case p < 94:
		return raftcmd.RecordActivity{Activities: []raftcmd.Activity{
			{Function: g.name("f-", 3), AtUnixMs: now - int64(g.IntN(3000))}, {Function: g.name("f-", 5), AtUnixMs: now},
		}}
	case p < 96:
		return raftcmd.SetOverride{Function: g.name("f-", 3), Replicas: int32(g.IntN(4) - 1), UntilUnixMs: now + int64(g.IntN(4000))}
	case p < 99:
		return raftcmd.Forget{
			BeforeUnixMs: now - int64(g.IntN(20000)), DeadBeforeUnixMs: now - int64(g.IntN(40000)),
			KeepCount: uint64(g.IntN(20)), DeadKeepCount: uint64(g.IntN(40)), Limit: uint32(g.IntN(10)),
		}
	default:
		return raftcmd.SetInstallation{ID: g.name("x-", 2)}
	}
}

// upload is a step of a body's way into the queue: often the right one.
func (g *generator) upload() raftcmd.Command {
	uploads := g.machine.Uploads()
	begin := raftcmd.PutPart{ID: g.id(), Session: g.session(), Data: make([]byte, 1+g.IntN(9)), MaxBytes: 100, MaxUploads: 6}
	if g.IntN(2) == 0 {
		g.ids++
		binary.BigEndian.PutUint64(begin.ID[:], g.ids)
	}
	if len(uploads) == 0 || g.IntN(4) == 0 {
		return begin
	}
	u := uploads[g.IntN(len(uploads))]
	switch g.IntN(8) {
	case 0:
		return raftcmd.DropUpload{ID: u.ID, Index: u.Index * uint64(g.IntN(2))}
	case 1:
		return raftcmd.DropUpload{ID: g.id(), Index: g.machine.applied}
	case 2, 3:
		return g.from(raftcmd.Accept{
			ID: u.ID, Function: g.name("f-", 3), Payload: []byte("head"), AcceptOptions: g.options(1_000_000),
			Body: raftcmd.Body{Parts: u.Parts, Size: u.Bytes + uint64(g.IntN(5)/4), Sum: g.Uint32()},
		})
	default:
		begin.ID, begin.Session, begin.Number = u.ID, u.Session, u.Parts+uint32(g.IntN(8)/7)-uint32(g.IntN(8)/7)
		if size := uint64(g.machine.uploads[u.ID].partSize); g.IntN(8) > 0 {
			begin.Data = make([]byte, size)
		}
		return begin
	}
}

// from says who sends an accept, unless the edges of this machine are of a release that did not.
func (g *generator) from(a raftcmd.Accept) raftcmd.Accept {
	if g.nameless {
		return a
	}
	a.Outside = g.IntN(2) == 0
	if a.Key != "" {
		a.Caller = raftcmd.Caller{1 + byte(g.IntN(4))}
	}
	return a
}

func (g *generator) options(now int64) (o raftcmd.AcceptOptions) {
	if g.IntN(4) == 0 {
		o.NotBeforeUnixMs = now + int64(g.IntN(4000)) - 1000
	}
	if g.IntN(4) == 0 {
		o.ExpireUnixMs = now + int64(g.IntN(4000))
	}
	if g.IntN(2) == 0 {
		o.KeepResultMs = uint64(g.IntN(8000))
	}
	if g.IntN(3) == 0 {
		o.Key, o.RequestHash = g.name("k-", 10), raftcmd.Hash{byte(g.IntN(4))}
		o.KeyUntilUnixMs, o.MaxKeys = now+int64(g.IntN(6000)), uint64(g.IntN(15))
	}
	return o
}

func (g *generator) dead() raftcmd.DeadCalls {
	d := raftcmd.DeadCalls{Function: g.name("f-", 3)}
	if g.IntN(2) == 0 {
		d.ID = g.id()
	} else {
		d.UpTo, d.Limit = g.machine.lastFinishOrder-min(g.machine.lastFinishOrder, uint64(g.IntN(3))), uint32(g.IntN(4))
	}
	return d
}
